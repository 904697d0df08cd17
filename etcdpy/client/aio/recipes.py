"""Locks, elections, leases, counters and queues for asyncio. A task refreshes the held key."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable
from functools import partial
from types import TracebackType
from typing import Generic, Self, TypeVar

from etcdpy.client.aio.connections import Connections
from etcdpy.client.aio.removals import Removal, remove_after_cancel
from etcdpy.client.errors import ClientClosed, EtcdError, LeaseLost
from etcdpy.client.flow import now
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.keeping import Keeping, acquire_seconds
from etcdpy.client.recipes.lock import Lock

Kept = TypeVar("Kept", bound=Keeping)


class AsyncHeld(Generic[Kept]):
    """An asynchronous context manager. The client holds the key inside its block. It can be used again, and tasks can
    share it: only one at a time is inside. A child that is forked inside the block doesn't hold the key, and leaves it
    alone."""

    def __init__(self, connections: Connections, make: Callable[[], Kept]) -> None:
        self._connections = connections
        self._make = make
        self._keeping = make()
        self._turn = asyncio.Lock()
        self._inside = 0
        """The id of the process that has the turn."""
        self._holder = 0
        """The same, but only from when it has got the key until it begins to release it."""
        self._releasing: asyncio.Task[None] | None = None
        """The task of a `release` that is under way."""
        self._task: asyncio.Task[None] | None = None

    @property
    def held(self) -> bool:
        """False as soon as another client may hold it."""
        return bool(self._holder) and self._keeping.held

    async def __aenter__(self) -> Self:
        await self._acquire(None)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        if not self._stop_holding():
            return
        try:
            await self._remove_key()
        except (LeaseLost, ClientClosed):
            if error is None:
                raise
        finally:
            self._end_turn()

    async def _acquire(self, seconds: float | None) -> None:
        """Raises TimeoutError after these seconds, or without them after the lock's own `wait`."""
        if self._inside not in (0, os.getpid()):  # the parent ends its turn only in its own memory
            self._turn, self._inside, self._releasing = asyncio.Lock(), 0, None
        keeping, began = self._make(), now()
        wait = keeping.wait if seconds is None else seconds
        if self._releasing is not None:  # for its caller, the lock is free already
            await asyncio.wait([self._releasing])
        try:
            async with asyncio.timeout(None if wait is None or not self._turn.locked() else wait):
                await self._turn.acquire()
        except TimeoutError:
            key = self._keeping.key
            raise TimeoutError(f"{key} is held by another task, and was not free within {wait} s") from None
        self._inside = os.getpid()
        try:
            if seconds is not None:
                keeping.wait_until(began + seconds)
            await self._begin(keeping)
        except BaseException:
            self._end_turn()
            raise
        self._holder = os.getpid()

    def _stop_holding(self) -> bool:
        """Returns False if this process has nothing to release."""
        if self._holder != os.getpid():
            return False
        self._holder = 0
        assert self._task is not None
        self._task.cancel()
        self._keeping.on_disowned = None  # the task's exception refers to it, which would be a cycle
        return True

    async def _remove_key(self) -> None:
        try:
            await self._end(self._keeping)
        except asyncio.CancelledError:
            await remove_after_cancel(self._give_up(self._keeping))
            raise

    def _end_turn(self) -> None:
        self._inside, self._releasing = 0, None
        self._turn.release()

    async def _begin(self, keeping: Kept) -> None:
        self._keeping = keeping
        candidates = self._connections.candidates
        candidates.add(keeping)
        try:
            await self._connections.run(keeping.begin())
            candidates.require_open()
        except asyncio.CancelledError:
            await remove_after_cancel(self._give_up(keeping))
            raise
        except Exception:
            keeping.disown()
            candidates.forget(keeping)
            raise
        self._task = asyncio.create_task(self._keep(keeping))
        keeping.on_disowned = partial(_cancel_soon, self._task)

    async def _keep(self, keeping: Kept) -> None:
        with contextlib.suppress(ClientClosed):
            await self._connections.run(keeping.keep())

    async def _end(self, keeping: Kept) -> None:
        try:
            await self._connections.run(keeping.end())
        except LeaseLost:
            self._connections.candidates.forget(keeping)
            raise
        self._connections.candidates.forget(keeping)

    async def _give_up(self, keeping: Kept) -> None:
        with contextlib.suppress(EtcdError):
            await self._end(keeping)


def _cancel_soon(task: asyncio.Task[None]) -> None:
    """The client may be closed in another event loop, also after the end of the task's."""
    with contextlib.suppress(RuntimeError):
        task.get_loop().call_soon_threadsafe(task.cancel)


class AsyncAcquirable(AsyncHeld[Kept]):
    """The methods of `asyncio.Lock`, for code that can't use one block."""

    async def acquire(self, blocking: bool = True, timeout: float | None = -1) -> bool:  # noqa: ASYNC109 - no error
        """Returns True with the lock. Returns False if it is not free within `timeout` seconds, or at once with
        `blocking=False`. Without these, it waits as a block does, and raises TimeoutError after the lock's `wait`."""
        seconds = acquire_seconds(blocking, timeout)
        try:
            await self._acquire(seconds)
        except TimeoutError:
            if seconds is None:
                raise
            return False
        return True

    def release(self) -> Awaitable[None]:
        """Any task may call it. Raises RuntimeError unless the lock was acquired. The key is removed in the background.
        Await the result to wait for that, and to get LeaseLost if the lock was lost."""
        asyncio.get_running_loop()  # in another thread, it fails before it has changed anything
        if not self._stop_holding():
            raise RuntimeError(f"{self._keeping.key} can't be released, because it is not acquired")
        removal = Removal(self._remove_key())
        self._releasing = removal.task
        removal.task.add_done_callback(lambda _: self._end_turn())
        return removal

    def locked(self) -> bool:
        """Whether this object was acquired, and not yet released. Only `held` tells that the lock isn't lost."""
        return self._holder == os.getpid()


class AsyncHeldLock(AsyncAcquirable[Lock]):
    @property
    def token(self) -> int:
        """A number that is larger than those of all earlier holders."""
        return self._keeping.token


class AsyncCounter:
    def __init__(self, connections: Connections, flows: counter.Counter) -> None:
        self._run = connections.run
        self._flows = flows

    async def add(self, n: int = 1) -> int:
        """Returns the sum after this addition."""
        return await self._run(self._flows.add(n))

    async def value(self) -> int:
        return await self._run(self._flows.value())


class AsyncQueue:
    def __init__(self, connections: Connections, flows: queue.Queue) -> None:
        self._run = connections.run
        self._flows = flows

    async def put(self, value: str) -> None:
        await self._run(self._flows.put(value))

    async def get(self, wait: float | None = None) -> str:
        """Takes the oldest value. Waits for one, at most `wait` seconds; then it raises TimeoutError."""
        return await self._run(self._flows.get(wait))
