"""The blocking client for v3. Each method runs one flow."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Self, Unpack

from etcdpy.client.environment import V3Overrides, arguments_from_env
from etcdpy.client.tls import make_context
from etcdpy.client.v3 import cluster, keys, locks
from etcdpy.client.v3.blocking.channels import Channels
from etcdpy.client.v3.blocking.recipes import Cache, HeldLease, HeldLock, Leases, Watch
from etcdpy.client.v3.cache import OnChange
from etcdpy.client.v3.leases import Lease
from etcdpy.client.v3.session import Session
from etcdpy.client.v3.snapshot import Download
from etcdpy.client.v3.transactions import Comparison, Operation, TransactionResult, transact
from etcdpy.client.v3.values import Data, Item, Items, LeaseOrId, between, key_range
from etcdpy.client.v3.watching import Watching
from etcdpy.client.values import Member


class Client:
    """A blocking, thread-safe client for the v3 API.

    The client fails over to another member if one does not respond. A failed request raises an `EtcdError`, such as
    `Unavailable` if the request had no effect, or `UnknownOutcome` if a write may have been applied.

    Args:
        endpoints: The client URLs of one or more members, as a list or a comma-separated string.
        ca: The PEM file of the CA that signed the members' certificates.
        cert, key: The PEM files of a client certificate and its private key.
        username, password: The credentials, if authentication is enabled.
        timeout: The deadline of each call in seconds, including retries.
        discover: Learn the other members' URLs from the cluster. If false, use only `endpoints`.
        server_name: The name to verify in the members' certificates, if it differs from the host in the URLs.
        namespace: A prefix that is added to every key in requests and stripped from results.

    Example:
        with Client("http://127.0.0.1:2379") as client:
            client.put("/config/mode", "fast")
            print(client.get("/config/mode").text)
    """

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        ca: str | os.PathLike[str] | None = None,
        cert: str | os.PathLike[str] | None = None,
        key: str | os.PathLike[str] | None = None,
        username: str | None = None,
        password: str | None = None,
        timeout: float = 5.0,
        discover: bool = True,
        server_name: str | None = None,
        namespace: Data = "",
    ) -> None:
        self.session = Session(endpoints, username, password, timeout, learns=discover, namespace=namespace)
        """For flows of other packages, such as `etcdpy.registry`. See `../flow.py`."""
        self.tls = make_context(ca, cert, key, server_name) if self.session.endpoints.have_tls else None
        self._connections = Channels(self.tls)
        self.run = self._connections.run
        """Runs a flow."""
        self.candidates = self._connections.candidates
        """The keys that `close` removes, also those of other packages."""
        self._companions: dict[type, Any] = {}
        """The v2 clients that `derived.py` has created for this client, by class. `close` closes them, too."""
        self.leases = Leases(self.session, self._connections)
        """Methods to grant, renew and revoke leases manually."""

    @classmethod
    def from_env(cls, **overrides: Unpack[V3Overrides]) -> Self:
        """Create a client from the environment variables that `etcdpyctl agent app add` and `etcdpyctl dev` print.

        Reads `ETCDCTL_ENDPOINTS`, `ETCDCTL_CACERT`, `ETCDCTL_CERT`, `ETCDCTL_KEY`, `ETCDCTL_USER` and
        `ETCDCTL_PASSWORD`. Keyword arguments are passed to the constructor, and take precedence.

        Raises:
            ValueError: `ETCDCTL_ENDPOINTS` is not set, or a URL or file is invalid.
        """
        return cls(**arguments_from_env(overrides))

    def close(self) -> None:
        """Close the connections, and remove the keys of this client's locks, elections and `lease` blocks."""
        self.session.manager.is_closed = True
        try:
            self._connections.close()
        finally:
            for companion in [*self._companions.values()]:
                companion.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # Keys

    def get(self, key: Data, *, revision: int | None = None, quorum: bool = True) -> Item | None:
        """Read one key. Returns None if the key does not exist.

        Args:
            revision: Read as of this revision instead of the latest.
            quorum: If false, the read is serializable instead of linearizable, and may be stale.

        Raises:
            HistoryCleared: `revision` has been compacted.
        """
        return self.run(keys.get(self.session, key, revision, quorum))

    def get_prefix(
        self,
        prefix: Data,
        *,
        limit: int | None = None,
        keys_only: bool = False,
        revision: int | None = None,
        quorum: bool = True,
    ) -> Items:
        """Read all keys that start with a prefix.

        Args:
            limit: Return at most this many keys.
            keys_only: Omit the values.
            revision: Read as of this revision instead of the latest.
            quorum: If false, the read is serializable instead of linearizable, and may be stale.

        Returns:
            A list of items sorted by key. Its `revision` attribute is the revision that was read.

        Raises:
            HistoryCleared: `revision` has been compacted.
        """
        return self.run(keys.get_all(self.session, key_range(prefix, prefix=True), limit, keys_only, revision, quorum))

    def get_range(
        self,
        start: Data,
        end: Data,
        *,
        limit: int | None = None,
        keys_only: bool = False,
        revision: int | None = None,
        quorum: bool = True,
    ) -> Items:
        """Read the keys from `start` up to, but not including, `end`.

        An empty `end` means no upper bound. The other arguments and the result are the same as for `get_prefix`.
        """
        return self.run(keys.get_all(self.session, between(start, end), limit, keys_only, revision, quorum))

    def scan(
        self, prefix: Data, *, page: int = 1000, start: Data | None = None, keys_only: bool = False
    ) -> Iterator[Item]:
        """Iterate over the keys under a prefix, fetching them page by page from a single revision.

        Args:
            page: The number of keys per request.
            start: Skip the keys that sort before this key.
            keys_only: Omit the values.

        Raises:
            HistoryCleared: The revision was compacted during the scan.
        """
        return self._pages(keys.Scan(self.session, key_range(prefix, prefix=True), page, start, keys_only))

    def _pages(self, scan: keys.Scan) -> Iterator[Item]:
        while scan.has_more:
            yield from self.run(scan.next_page())

    def count(self, prefix: Data) -> int:
        """Count the keys that start with a prefix, without fetching them."""
        return self.run(keys.count(self.session, prefix))

    def put(self, key: Data, value: Data, *, lease: LeaseOrId = None, ttl: int | None = None) -> int:
        """Write a key, replacing any existing value. Returns the revision of the write.

        Args:
            lease: Attach the key to this lease. The key is deleted when the lease expires or is revoked.
            ttl: Attach the key to a new lease of this many seconds, which is not renewed.

        Raises:
            LeaseLost: The lease does not exist.
            ValueError: Both `lease` and `ttl` were given.
        """
        return self.run(keys.put(self.session, key, value, lease, ttl))

    def create(self, key: Data, value: Data, *, lease: LeaseOrId = None, ttl: int | None = None) -> int:
        """Write a key only if it does not exist yet. Returns the revision of the write.

        The arguments are the same as for `put`.

        Raises:
            KeyExists: The key already exists.
        """
        return self.run(keys.create(self.session, key, value, lease, ttl))

    def delete(self, key: Data) -> bool:
        """Delete one key. Returns whether the key existed."""
        return bool(self.run(keys.delete(self.session, key, prefix=False)))

    def delete_prefix(self, prefix: Data) -> int:
        """Delete all keys that start with a prefix. Returns the number of deleted keys.

        Raises:
            ValueError: The prefix is empty.
        """
        return self.run(keys.delete(self.session, prefix, prefix=True))

    def transaction(
        self, when: Iterable[Comparison] = (), then: Iterable[Operation] = (), otherwise: Iterable[Operation] = ()
    ) -> TransactionResult:
        """Evaluate comparisons and run one of two lists of operations, atomically.

        Args:
            when: Comparisons built from `Key`, such as `Key("/a").version == 0`.
            then: The `Put`, `Get` and `Delete` operations to run if all comparisons are true.
            otherwise: The operations to run if any comparison is false.

        Returns:
            A result that is truthy if all comparisons were true.
        """
        return self.run(transact(self.session, when, then, otherwise))

    def modify(self, key: Data, function: keys.Modifier) -> Item | None:
        """Update a key with an atomic read-modify-write. The key keeps its lease.

        Args:
            function: Receives the current item, or None if the key does not exist. Returns the new value, or None to
                delete the key. It is called again if another client changes the key in the meantime.

        Returns:
            The new item, or None if `function` returned None.

        Raises:
            CompareFailed: Conflicts continued for longer than the client's `timeout`.
        """
        return self.run(keys.modify(self.session, key, function))

    # Watches

    def watch(
        self,
        key: Data,
        *,
        prefix: bool = False,
        after: int | None = None,
        previous: bool = False,
        timeout: float | None = None,
    ) -> Watch:
        """Watch a key or prefix, and iterate over its changes in order.

        The watch starts immediately, and resumes after any outage. It yields an `Event` for each change, or a `Resync`
        if a compaction has removed changes that it has not seen.

        Args:
            prefix: Watch all keys that start with `key`. An empty `key` always watches all keys.
            after: Report the changes after this revision, instead of only new changes.
            previous: Include the item before each change as `Event.previous`.
            timeout: Raise `TimeoutError` after waiting this many seconds for a change. The watch remains usable and
                misses nothing.
        """
        watched = key_range(key, prefix=prefix or key in ("", b""))
        return Watch(self._connections, Watching(self.session, watched, after, previous, timeout))

    def cache(self, prefix: Data, *, on_change: OnChange | None = None) -> Cache:
        """Return a context manager that mirrors a prefix in a read-only mapping, kept current by a watch.

        Args:
            on_change: Called with each `Event` or `Resync` after the cache has applied it. It runs in the cache's
                thread.
        """
        return Cache(self.session, self._connections, prefix, on_change)

    # Leases, locks and elections

    def lease(self, ttl: int = 15) -> HeldLease:
        """Return a context manager that grants a lease, keeps it alive, and revokes it on exit.

        If the client is paused or disconnected for longer than `ttl` seconds, the lease expires: `held` becomes false,
        and leaving the block raises `LeaseLost`.
        """
        return HeldLease(self._connections, partial(Lease, self.session, ttl))

    def lock(self, path: Data, *, ttl: int = 15, wait: float | None = None) -> HeldLock:
        """Return a distributed lock. Acquire it with a `with` block or `acquire`.

        The lock can be lost in the same way as a lease. To fence off a stale holder, add the lock's `guard` to
        transactions, and send its `token` to other systems.

        Args:
            ttl: The number of seconds after which the lock expires if the client stops renewing it.
            wait: Raise `TimeoutError` if the lock is not free within this many seconds. None waits indefinitely.
        """
        return HeldLock(self._connections, partial(locks.Lock, self.session, path, b"", ttl, wait))

    def election(self, path: Data, value: Data, *, ttl: int = 15, wait: float | None = None) -> HeldLock:
        """Return a lock for leader election. Other clients can read the winner's `value` with `holder`.

        `ttl` and `wait` are the same as for `lock`.
        """
        return HeldLock(self._connections, partial(locks.Lock, self.session, path, value, ttl, wait))

    def holder(self, path: Data) -> Item | None:
        """Return the key and value of the current holder of a lock or election, or None if there is no holder."""
        return self.run(locks.holder(self.session, path))

    # The cluster

    def members(self) -> list[Member]:
        """List the members of the cluster."""
        return self.run(cluster.members(self.session))

    def leader(self) -> Member:
        """Return the member that is the current Raft leader. Raises `Unavailable` if there is no leader."""
        return self.run(cluster.leader(self.session))

    def health(self) -> bool:
        """Return whether the cluster can serve a quorum read."""
        return self.run(cluster.is_healthy(self.session))

    def version(self) -> str:
        """Return the etcd API version that the server supports."""
        return self.run(cluster.version(self.session))

    def compact(self, revision: int) -> None:
        """Discard the history before a revision. Reading an earlier revision then raises `HistoryCleared`."""
        self.run(cluster.compact(self.session, revision))

    def snapshot(self, path: str | os.PathLike[str]) -> None:
        """Download a snapshot of the store to a file.

        The file appears only after the download is complete and its SHA-256 checksum has been verified.
        """
        with Download(path) as download:
            self.run(download.fetch(self.session))
            download.finish()

    def call(self, method: str, /, **fields: Any) -> dict[str, Any]:
        """Call any unary gRPC method of the v3 API.

        Args:
            method: The service and method, such as `Auth.UserAdd`.
            fields: The request fields, named as in etcd's API reference.

        Returns:
            The response fields. Enums are integers, and fields with default values are omitted.
        """
        return self.run(cluster.call(self.session, method, fields))
