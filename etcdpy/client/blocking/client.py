"""The blocking client. Each method runs one flow from `keys.py`, `cluster.py` or `recipes/`."""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import partial
from typing import Self

from etcdpy.client import cluster, keys
from etcdpy.client.blocking.auth import Auth, Roles, Users
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.blocking.recipes import Counter, Held, HeldLock, Queue
from etcdpy.client.blocking.watch import Watch
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.lease import Lease
from etcdpy.client.recipes.lock import Lock, default_name
from etcdpy.client.session import Session
from etcdpy.client.tls import make_context
from etcdpy.client.values import Event, Member, Node, Resync
from etcdpy.client.watching import Watching


class Client:
    """A client of a cluster. Several threads can use it at the same time. Each call has a deadline.

    `endpoints` are the client URLs of one or more members, in a list or separated by commas. The client learns the
    other URLs from the cluster, and asks another member if one doesn't answer. Errors are `EtcdError`s (see
    `errors.py`): `Unavailable` if the request had no effect, and `UnknownOutcome` if a write may have had an effect.

    With `discover=False`, it uses only the given URLs. `server_name` is the name in the members' certificates, if it is
    not that in the URLs."""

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
    ) -> None:
        self.session = Session(endpoints, username, password, timeout, learns=discover)
        """For flows of other packages, such as `etcdpy.registry`. See `flow.py`."""
        self.tls = make_context(ca, cert, key, server_name) if self.session.endpoints.have_tls else None
        self._connections = Connections(self.session.credentials, self.tls)
        self.run = self._connections.run
        """Runs a flow."""
        self.candidates = self._connections.candidates
        """The keys that `close` removes, also those of other packages."""
        self.users = Users(self.session, self._connections)
        self.roles = Roles(self.session, self._connections)
        self.auth = Auth(self.session, self._connections)

    def close(self) -> None:
        """Removes the keys of this client's locks, elections and `lease` blocks, and closes its connections."""
        self.session.manager.is_closed = True
        self._connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # Keys

    def get(self, key: str, *, recursive: bool = False, sorted: bool = False, quorum: bool = False) -> Node:
        """Returns a file or a directory. With `quorum`, the result contains all writes that were acknowledged before.
        Without it, the result comes from a single member and may be older."""
        return self.run(keys.get(self.session, key, recursive=recursive, sort=sorted, quorum=quorum))

    def ls(self, key: str = "/") -> list[Node]:
        """Returns the nodes of a directory, sorted by key. For a file, returns the file itself."""
        return self.run(keys.listing(self.session, key))

    def set(self, key: str, value: str, *, ttl: int | None = None) -> Event:
        """Writes the value, also over an existing one. With `ttl`, the key expires after this number of seconds."""
        return self.run(keys.put(self.session, key, value, ttl))

    def create(self, key: str, value: str, *, ttl: int | None = None) -> Event:
        """Raises KeyExists if the key already exists."""
        return self.run(keys.put(self.session, key, value, ttl, prevExist="false"))

    def update(self, key: str, value: str, *, ttl: int | None = None) -> Event:
        """Raises KeyNotFound if the key doesn't exist."""
        return self.run(keys.put(self.session, key, value, ttl, prevExist="true"))

    def create_in_order(self, directory: str, value: str, *, ttl: int | None = None) -> Event:
        """Creates a key in the directory. Its name comes after all earlier ones in sorted order."""
        return self.run(keys.post(self.session, directory, value, ttl))

    def compare_and_swap(
        self,
        key: str,
        value: str,
        *,
        previous_value: str | None = None,
        previous_index: int | None = None,
        ttl: int | None = None,
    ) -> Event:
        """Writes the value if the key still has the given value and index. Otherwise, raises CompareFailed."""
        return self.run(keys.put(self.session, key, value, ttl, **keys.condition(previous_value, previous_index)))

    def compare_and_delete(
        self, key: str, *, previous_value: str | None = None, previous_index: int | None = None
    ) -> Event:
        """Deletes the key if it still has the given value and index. Otherwise, raises CompareFailed."""
        return self.run(keys.delete(self.session, key, **keys.condition(previous_value, previous_index)))

    def delete(self, key: str, *, recursive: bool = False, dir: bool = False) -> Event:
        """Deletes a file. With `dir`, it also deletes an empty directory, and with `recursive` any directory."""
        return self.run(keys.delete(self.session, key, **keys.flags(recursive=recursive, dir=dir)))

    def mkdir(self, key: str, *, ttl: int | None = None) -> Event:
        """Raises KeyExists if the key already exists."""
        return self.run(keys.make_directory(self.session, key, ttl))

    def refresh(self, key: str, ttl: int) -> Event:
        """Gives the key a new TTL. Watches get no event for this."""
        return self.run(keys.refresh(self.session, key, ttl))

    def watch(
        self, key: str, *, recursive: bool = False, after: int | None = None, timeout: float | None = None
    ) -> Watch[Event | Resync]:
        """Returns all changes of the key in order, from now on or after an index. The watch survives lost connections
        and restarts of members. See `Resync` for very long interruptions.

        With `timeout`, a wait for the next change raises TimeoutError after this number of seconds. The watch stays
        usable, and misses nothing."""
        return Watch(self._connections, Watching(self.session, key, recursive=recursive, after=after, timeout=timeout))

    # The cluster

    def members(self) -> list[Member]:
        return self.run(cluster.members(self.session))

    def leader(self) -> Member:
        return self.run(cluster.leader(self.session))

    def health(self) -> bool:
        """Returns whether the cluster answers a quorum read."""
        return self.run(cluster.is_healthy(self.session))

    def version(self) -> str:
        """Returns the version of the etcd API that the server supports."""
        return self.run(cluster.version(self.session))

    # Recipes

    def lock(self, path: str, *, ttl: int, wait: float | None = None) -> HeldLock:
        """Only one client at a time is inside `with client.lock(…) as lock:`.

        The holder has an entry with a TTL on the server, and the client refreshes it. If the client is paused or
        disconnected for longer than `ttl`, the entry expires and another client gets the lock. From then on,
        `lock.held` is false for the first client, and its block ends with LeaseLost. To protect work from an outdated
        holder, send `lock.token` with it. This number increases with every holder, so the receiver can refuse an old
        one. While members are paused or restarted, the holder keeps the lock if one refresh in each `ttl` succeeds.
        While there is no leader, nothing expires."""
        return HeldLock(self._connections, partial(Lock, self.session, path, default_name(), ttl, wait))

    def election(self, path: str, name: str, *, ttl: int, wait: float | None = None) -> HeldLock:
        """Like `lock`, for the election of a leader with a name. The value of the first entry below `path` begins with
        this name. Pauses have the same effects as with `lock`."""
        return HeldLock(self._connections, partial(Lock, self.session, path, name, ttl, wait))

    def lease(self, key: str, value: str, *, ttl: int) -> Held[Lease]:
        """The key has exactly this value inside the `with` block, and is removed at its end.

        If the client fails, the key expires after `ttl` seconds. If the client is paused or disconnected for longer
        than that, the key expires, too. Then `held` is false, and the block ends with LeaseLost. While there is no
        leader, nothing expires."""
        return Held(self._connections, partial(Lease, self.session, key, value, ttl))

    def counter(self, path: str) -> Counter:
        """A number to which many clients can add. Each addition counts exactly once, also while members or other
        clients are paused. If the result of an addition can't be found out, it raises UnknownOutcome."""
        return Counter(self._connections, counter.Counter(self.session, path))

    def queue(self, path: str) -> Queue:
        """Each value in the queue is taken exactly once. A taken value is gone, even if the client fails before it has
        processed the value."""
        return Queue(self._connections, queue.Queue(self.session, path))
