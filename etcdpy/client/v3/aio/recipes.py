"""Leases, locks and the cache for asyncio. A task keeps each of them."""

from __future__ import annotations

import asyncio
import inspect
import os
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Self, TypeVar

from etcdpy.base.daemon_threads import start_thread
from etcdpy.client.aio.connections import Connections
from etcdpy.client.aio.recipes import AsyncAcquirable, AsyncHeld
from etcdpy.client.aio.watch import AsyncChanges
from etcdpy.client.flow import seconds_of
from etcdpy.client.v3 import leases
from etcdpy.client.v3.cache import BaseCache, Copying, OnChange
from etcdpy.client.v3.locks import Lock
from etcdpy.client.v3.session import Session
from etcdpy.client.v3.transactions import Comparison
from etcdpy.client.v3.values import Data, Event, LeaseOrId, Resync

Kept = TypeVar("Kept", bound=leases.Lease)


class AsyncLeases:
    """Manual lease management, available as `client.leases`. For automatic renewal, use `client.lease()`."""

    def __init__(self, session: Session, connections: Connections) -> None:
        self._session = session
        self._run = connections.run

    async def grant(self, ttl: int) -> int:
        """Create a lease that expires after `ttl` seconds unless it is renewed. Returns the lease ID."""
        return await self._run(leases.grant(self._session, ttl))

    async def renew(self, id: LeaseOrId) -> int | None:
        """Renew a lease once. Returns the new TTL in seconds, or None if the lease no longer exists."""
        return await self._run(leases.renew(self._session, id))

    async def time_to_live(self, id: LeaseOrId) -> int | None:
        """Return the seconds until a lease expires, or None if the lease no longer exists."""
        return await self._run(leases.time_to_live(self._session, id))

    async def revoke(self, id: LeaseOrId) -> None:
        """Revoke a lease and delete its keys. Raises `LeaseLost` if the lease no longer exists."""
        await self._run(leases.revoke(self._session, id))


class _Leased(AsyncHeld[Kept]):
    @property
    def id(self) -> int:
        """The lease ID."""
        return self._keeping.id


class AsyncHeldLease(_Leased[leases.Lease]):
    """A lease that is kept alive inside its block, returned by `AsyncClient.lease`.

    Example:
        async with client.lease(ttl=10) as lease:
            await client.put("/workers/a", "ready", lease=lease)
    """


class AsyncHeldLock(_Leased[Lock], AsyncAcquirable[Lock]):
    """A distributed lock, returned by `AsyncClient.lock` and `AsyncClient.election`.

    Example:
        async with client.lock("/locks/report") as lock:
            await client.transaction(when=[lock.guard], then=[Put("/report", "done")])
    """

    @property
    def key(self) -> str:
        """The key that represents this client's claim on the lock."""
        return self._keeping.key

    @property
    def token(self) -> int:
        """The fencing token: a number larger than the token of any earlier holder."""
        return self._keeping.token

    @property
    def guard(self) -> Comparison:
        """A comparison for a transaction's `when` that is true only while this client holds the lock."""
        return self._keeping.guard


class AsyncWatch(AsyncChanges[Event | Resync]):
    """An asynchronous iterator of `Event` and `Resync` objects, returned by `AsyncClient.watch`."""


class AsyncCache(BaseCache):
    """A read-only, in-memory mapping from key to `Item`, returned by `AsyncClient.cache`.

    The cache keeps serving reads while the cluster is unreachable. Outside its block, reads raise `ClientClosed`. Reads
    are synchronous; only `wait_for` is a coroutine.

    Example:
        async with client.cache("/config/") as config:
            revision = await client.put("/config/mode", "fast")
            await config.wait_for(revision)
            print(config["/config/mode"].text)
    """

    _task: asyncio.Task[None]

    def __init__(self, session: Session, connections: Connections, prefix: Data, on_change: OnChange | None) -> None:
        super().__init__(session, prefix, on_change)
        self._connections = connections
        self._waiters: set[Callable[[], object]] = set()
        self._takeovers: dict[int, Future[None]] = {}
        """By process id."""

    async def __aenter__(self) -> Self:
        await self._begin(self._start_copying())
        return self

    async def _begin(self, copying: Copying) -> None:
        self._waiters = set()  # those of a parent process must not be woken
        watch = await AsyncWatch(self._connections, copying).__aenter__()
        self._task = asyncio.create_task(self._follow(watch, copying))
        self._open()

    async def __aexit__(self, *_: object) -> None:
        if self._process != os.getpid():
            self._process = 0  # a forked child may leave the block without having used the cache
            return
        self._stop(self._copying)
        if self._task.get_loop() is asyncio.get_running_loop():
            self._task.cancel()
            await asyncio.wait([self._task])
        else:
            _call_in(self._task.get_loop(), self._task.cancel)

    async def wait_for(self, revision: int, timeout: float | None = None) -> None:  # noqa: ASYNC109 - as in `Cache`
        """Wait until the cache has applied the change with this revision.

        Raises:
            TimeoutError: The change did not arrive within `timeout` seconds.
        """
        seconds_of("timeout", timeout)
        if self._has_reached(revision):
            return
        changed = asyncio.Event()
        self._waiters.add(wake := partial(_call_in, asyncio.get_running_loop(), changed.set))
        try:
            async with asyncio.timeout(timeout):
                while not self._has_reached(revision):
                    await changed.wait()
                    changed.clear()
        except TimeoutError:
            raise self._timed_out(revision, timeout) from None
        finally:
            self._waiters.discard(wake)

    def _take_over(self) -> None:
        """A worker may have no event loop, or a new one for each job. So the cache gets its own, in a thread."""
        own: Future[None] = Future()
        begun = self._takeovers.setdefault(os.getpid(), own)
        if begun is own:
            start_thread(f"etcdpy caches {self._prefix!r}", lambda: asyncio.run(self._follow_in_child(own)))
        begun.result()

    async def _follow_in_child(self, begun: Future[None]) -> None:
        try:
            await self._begin(self._start_copying(inherits=True))
        except Exception as error:
            del self._takeovers[os.getpid()]  # the next use tries again
            begun.set_exception(error)
        else:
            begun.set_result(None)
            await asyncio.wait([self._task])

    async def _follow(self, watch: AsyncWatch, copying: Copying) -> None:
        try:
            async for change in watch:
                with self._logging_errors():
                    if inspect.isawaitable(result := self._on_change(change)):
                        await result
        finally:
            watch.close()
            self._stop(copying)

    def _notify(self) -> None:
        for wake in self._waiters.copy():
            wake()


def _call_in(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    with suppress(RuntimeError):  # the loop has ended
        loop.call_soon_threadsafe(callback)
