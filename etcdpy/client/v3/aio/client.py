"""The client for v3 and asyncio. Each method runs one flow."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterable
from functools import partial
from typing import Any, Self

from etcdpy.client.tls import make_context
from etcdpy.client.v3 import cluster, keys, locks
from etcdpy.client.v3.aio.channels import Channels
from etcdpy.client.v3.aio.recipes import AsyncCache, AsyncHeldLease, AsyncHeldLock, AsyncLeases, AsyncWatch
from etcdpy.client.v3.cache import OnChange
from etcdpy.client.v3.leases import Lease
from etcdpy.client.v3.session import Session
from etcdpy.client.v3.snapshot import Download
from etcdpy.client.v3.transactions import Comparison, Operation, TransactionResult, transact
from etcdpy.client.v3.values import Data, Item, Items, LeaseOrId, between, key_range
from etcdpy.client.v3.watching import Watching
from etcdpy.client.values import Member


class AsyncClient:
    """A client of a cluster's v3 API, with the methods, arguments and results of `Client`. Several tasks can use it at
    the same time. Each call has a deadline.

    `endpoints` are the client URLs of one or more members, in a list or separated by commas. The client learns the
    other URLs from the cluster, and asks another member if one doesn't answer. Errors are `EtcdError`s: `Unavailable`
    if the request had no effect, and `UnknownOutcome` if a write may have had an effect.

    With `discover=False`, it uses only the given URLs. `server_name` is the name in the members' certificates, if it is
    not that in the URLs. `namespace` is put before all keys, and is hidden in results."""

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
        self.leases = AsyncLeases(self.session, self._connections)

    async def close(self) -> None:
        """Removes the keys of this client's locks, elections and `lease` blocks, and closes its connections."""
        self.session.manager.is_closed = True
        await self._connections.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    # Keys

    async def get(self, key: Data, *, revision: int | None = None, quorum: bool = True) -> Item | None:
        """Returns None without the key. With `quorum=False`, the read is serializable: it may be stale."""
        return await self.run(keys.get(self.session, key, revision, quorum))

    async def get_prefix(
        self,
        prefix: Data,
        *,
        limit: int | None = None,
        keys_only: bool = False,
        revision: int | None = None,
        quorum: bool = True,
    ) -> Items:
        """Returns a list in the order of the keys, with the attribute `revision`."""
        return await self.run(
            keys.get_all(self.session, key_range(prefix, prefix=True), limit, keys_only, revision, quorum)
        )

    async def get_range(
        self,
        start: Data,
        end: Data,
        *,
        limit: int | None = None,
        keys_only: bool = False,
        revision: int | None = None,
        quorum: bool = True,
    ) -> Items:
        """Like `get_prefix`, for the keys from `start` up to `end`, which is excluded. An empty `end` means none."""
        return await self.run(keys.get_all(self.session, between(start, end), limit, keys_only, revision, quorum))

    def scan(
        self, prefix: Data, *, page: int = 1000, start: Data | None = None, keys_only: bool = False
    ) -> AsyncIterator[Item]:
        """Yields the keys of one revision from `start` on. It reads `page` keys at a time, and raises HistoryCleared if
        a compaction overtakes it."""
        return self._pages(keys.Scan(self.session, key_range(prefix, prefix=True), page, start, keys_only))

    async def _pages(self, scan: keys.Scan) -> AsyncIterator[Item]:
        while scan.has_more:
            for item in await self.run(scan.next_page()):
                yield item

    async def count(self, prefix: Data) -> int:
        return await self.run(keys.count(self.session, prefix))

    async def put(self, key: Data, value: Data, *, lease: LeaseOrId = None, ttl: int | None = None) -> int:
        """Returns the revision. With `ttl`, the key gets a lease of its own that nobody renews."""
        return await self.run(keys.put(self.session, key, value, lease, ttl))

    async def create(self, key: Data, value: Data, *, lease: LeaseOrId = None, ttl: int | None = None) -> int:
        """Like `put`, but raises KeyExists if the key exists."""
        return await self.run(keys.create(self.session, key, value, lease, ttl))

    async def delete(self, key: Data) -> bool:
        """Returns whether the key existed."""
        return bool(await self.run(keys.delete(self.session, key, prefix=False)))

    async def delete_prefix(self, prefix: Data) -> int:
        """Returns the number of deleted keys. Raises ValueError for an empty prefix."""
        return await self.run(keys.delete(self.session, prefix, prefix=True))

    async def transaction(
        self, when: Iterable[Comparison] = (), then: Iterable[Operation] = (), otherwise: Iterable[Operation] = ()
    ) -> TransactionResult:
        """Atomically runs `then` if all comparisons are true, and else `otherwise`."""
        return await self.run(transact(self.session, when, then, otherwise))

    async def modify(self, key: Data, function: keys.Modifier) -> Item | None:
        """Replaces the value by `function(item)`, and returns the new item. In both, None is a missing key.

        If another client changes the key meanwhile, the function is called again. After `timeout`, this raises
        CompareFailed. The key keeps its lease."""
        return await self.run(keys.modify(self.session, key, function))

    # Watches

    def watch(
        self,
        key: Data,
        *,
        prefix: bool = False,
        after: int | None = None,
        previous: bool = False,
        timeout: float | None = None,
    ) -> AsyncWatch:
        """Returns all changes in order: after a revision, or from `async with` on, or else from the first step on. The
        watch waits out any outage. If a compaction has removed changes that it needs, it yields a `Resync`.

        With `timeout`, a wait for the next change raises TimeoutError after this number of seconds. The watch stays
        usable, and misses nothing."""
        watched = key_range(key, prefix=prefix or key in ("", b""))
        return AsyncWatch(self._connections, Watching(self.session, watched, after, previous, timeout))

    def cache(self, prefix: Data, *, on_change: OnChange | None = None) -> AsyncCache:
        """Inside its `async with` block, a read-only mapping of the keys below the prefix. A watch updates it.

        `on_change` gets each `Event` and `Resync` after the cache has applied it. It may be a coroutine function."""
        return AsyncCache(self.session, self._connections, prefix, on_change)

    # Leases, locks and elections

    def lease(self, ttl: int = 15) -> AsyncHeldLease:
        """A lease that is renewed inside its `async with` block, and revoked at the end.

        If the client is paused or disconnected for longer than `ttl`, the lease expires. Then `held` is false, and the
        block ends with LeaseLost."""
        return AsyncHeldLease(self._connections, partial(Lease, self.session, ttl))

    def lock(self, path: Data, *, ttl: int = 15, wait: float | None = None) -> AsyncHeldLock:
        """Only one client at a time is inside its `async with` block. Raises TimeoutError after `wait` seconds.

        The lock can be lost like a lease. To protect work from an outdated holder, put `guard` into transactions, and
        send `token` to other systems."""
        return AsyncHeldLock(self._connections, partial(locks.Lock, self.session, path, b"", ttl, wait))

    def election(self, path: Data, value: Data, *, ttl: int = 15, wait: float | None = None) -> AsyncHeldLock:
        """A lock with a value, which `holder` shows to all clients."""
        return AsyncHeldLock(self._connections, partial(locks.Lock, self.session, path, value, ttl, wait))

    async def holder(self, path: Data) -> Item | None:
        """Returns the key of the client that holds this lock or election."""
        return await self.run(locks.holder(self.session, path))

    # The cluster

    async def members(self) -> list[Member]:
        return await self.run(cluster.members(self.session))

    async def leader(self) -> Member:
        return await self.run(cluster.leader(self.session))

    async def health(self) -> bool:
        """Returns whether the cluster answers a quorum read."""
        return await self.run(cluster.is_healthy(self.session))

    async def version(self) -> str:
        """Returns the version of the etcd API that the server supports."""
        return await self.run(cluster.version(self.session))

    async def compact(self, revision: int) -> None:
        """Removes the history before this revision."""
        await self.run(cluster.compact(self.session, revision))

    async def snapshot(self, path: str | os.PathLike[str]) -> None:
        """Saves a snapshot. The file appears only if it is complete, and its SHA-256 is right."""
        with Download(path) as download:
            await self.run(download.fetch(self.session))
            await asyncio.to_thread(download.finish)

    async def call(self, method: str, /, **fields: Any) -> dict[str, Any]:
        """Calls any unary method, such as `Auth.UserAdd`, with the field names of etcd's reference. In the response,
        enums are numbers, and fields with their default value are missing."""
        return await self.run(cluster.call(self.session, method, fields))
