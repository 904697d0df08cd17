"""The client for asyncio. Each method runs one flow from `keys.py`, `cluster.py` or `recipes/`."""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import partial
from typing import Self

from etcdpy.client import cluster, keys
from etcdpy.client.aio.auth import AsyncAuth, AsyncRoles, AsyncUsers
from etcdpy.client.aio.connections import Connections
from etcdpy.client.aio.recipes import AsyncCounter, AsyncHeld, AsyncHeldLock, AsyncQueue
from etcdpy.client.aio.watch import AsyncWatch
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.lease import Lease
from etcdpy.client.recipes.lock import Lock, default_name
from etcdpy.client.session import Session
from etcdpy.client.tls import make_context
from etcdpy.client.values import Event, Member, Node
from etcdpy.client.watching import Watching


class AsyncClient:
    """A client of a cluster, with the methods, arguments and results of `Client`. Several tasks can use it at the same
    time. Each call has a deadline.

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
        self.users = AsyncUsers(self.session, self._connections)
        self.roles = AsyncRoles(self.session, self._connections)
        self.auth = AsyncAuth(self.session, self._connections)

    async def close(self) -> None:
        """Removes the keys of this client's locks, elections and `lease` blocks, and closes its connections."""
        self.session.manager.is_closed = True
        await self._connections.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    # Keys

    async def get(self, key: str, *, recursive: bool = False, sorted: bool = False, quorum: bool = False) -> Node:
        """Returns a file or a directory. With `quorum`, the result contains all writes that were acknowledged before.
        Without it, the result comes from a single member and may be older."""
        return await self.run(keys.get(self.session, key, recursive=recursive, sort=sorted, quorum=quorum))

    async def ls(self, key: str = "/") -> list[Node]:
        """Returns the nodes of a directory, sorted by key. For a file, returns the file itself."""
        return await self.run(keys.listing(self.session, key))

    async def set(self, key: str, value: str, *, ttl: int | None = None) -> Event:
        """Writes the value, also over an existing one. With `ttl`, the key expires after this number of seconds."""
        return await self.run(keys.put(self.session, key, value, ttl))

    async def create(self, key: str, value: str, *, ttl: int | None = None) -> Event:
        """Raises KeyExists if the key already exists."""
        return await self.run(keys.put(self.session, key, value, ttl, prevExist="false"))

    async def update(self, key: str, value: str, *, ttl: int | None = None) -> Event:
        """Raises KeyNotFound if the key doesn't exist."""
        return await self.run(keys.put(self.session, key, value, ttl, prevExist="true"))

    async def create_in_order(self, directory: str, value: str, *, ttl: int | None = None) -> Event:
        """Creates a key in the directory. Its name comes after all earlier ones in sorted order."""
        return await self.run(keys.post(self.session, directory, value, ttl))

    async def compare_and_swap(
        self,
        key: str,
        value: str,
        *,
        previous_value: str | None = None,
        previous_index: int | None = None,
        ttl: int | None = None,
    ) -> Event:
        """Writes the value if the key still has the given value and index. Otherwise, raises CompareFailed."""
        return await self.run(keys.put(self.session, key, value, ttl, **keys.condition(previous_value, previous_index)))

    async def compare_and_delete(
        self, key: str, *, previous_value: str | None = None, previous_index: int | None = None
    ) -> Event:
        """Deletes the key if it still has the given value and index. Otherwise, raises CompareFailed."""
        return await self.run(keys.delete(self.session, key, **keys.condition(previous_value, previous_index)))

    async def delete(self, key: str, *, recursive: bool = False, dir: bool = False) -> Event:
        """Deletes a file. With `dir`, it also deletes an empty directory, and with `recursive` any directory."""
        return await self.run(keys.delete(self.session, key, **keys.flags(recursive=recursive, dir=dir)))

    async def mkdir(self, key: str, *, ttl: int | None = None) -> Event:
        """Raises KeyExists if the key already exists."""
        return await self.run(keys.make_directory(self.session, key, ttl))

    async def refresh(self, key: str, ttl: int) -> Event:
        """Gives the key a new TTL. Watches get no event for this."""
        return await self.run(keys.refresh(self.session, key, ttl))

    def watch(
        self, key: str, *, recursive: bool = False, after: int | None = None, timeout: float | None = None
    ) -> AsyncWatch:
        """Returns all changes of the key in order, from now on or after an index. The watch survives lost connections
        and restarts of members. See `Resync` for very long interruptions.

        With `timeout`, a wait for the next change raises TimeoutError after this number of seconds. The watch stays
        usable, and misses nothing."""
        return AsyncWatch(
            self._connections, Watching(self.session, key, recursive=recursive, after=after, timeout=timeout)
        )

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

    # Recipes

    def lock(self, path: str, *, ttl: int, wait: float | None = None) -> AsyncHeldLock:
        """Only one client at a time is inside `async with client.lock(…) as lock:`.

        The holder has an entry with a TTL on the server, and the client refreshes it. If the client is paused or
        disconnected for longer than `ttl`, the entry expires and another client gets the lock. From then on,
        `lock.held` is false for the first client, and its block ends with LeaseLost. To protect work from an outdated
        holder, send `lock.token` with it. This number increases with every holder, so the receiver can refuse an old
        one. While members are paused or restarted, the holder keeps the lock if one refresh in each `ttl` succeeds.
        While there is no leader, nothing expires."""
        return AsyncHeldLock(self._connections, partial(Lock, self.session, path, default_name(), ttl, wait))

    def election(self, path: str, name: str, *, ttl: int, wait: float | None = None) -> AsyncHeldLock:
        """Like `lock`, for the election of a leader with a name. The value of the first entry below `path` begins with
        this name. Pauses have the same effects as with `lock`."""
        return AsyncHeldLock(self._connections, partial(Lock, self.session, path, name, ttl, wait))

    def lease(self, key: str, value: str, *, ttl: int) -> AsyncHeld[Lease]:
        """The key has exactly this value inside the `async with` block, and is removed at its end.

        If the client fails, the key expires after `ttl` seconds. If the client is paused or disconnected for longer
        than that, the key expires, too. Then `held` is false, and the block ends with LeaseLost. While there is no
        leader, nothing expires."""
        return AsyncHeld(self._connections, partial(Lease, self.session, key, value, ttl))

    def counter(self, path: str) -> AsyncCounter:
        """A number to which many clients can add. Each addition counts exactly once, also while members or other
        clients are paused. If the result of an addition can't be found out, it raises UnknownOutcome."""
        return AsyncCounter(self._connections, counter.Counter(self.session, path))

    def queue(self, path: str) -> AsyncQueue:
        """Each value in the queue is taken exactly once. A taken value is gone, even if the client fails before it has
        processed the value."""
        return AsyncQueue(self._connections, queue.Queue(self.session, path))
