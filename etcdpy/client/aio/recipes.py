"""Locks, elections, leases, counters and queues for asyncio. A task refreshes the held key."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from functools import partial
from types import TracebackType
from typing import Generic, Self, TypeVar

from etcdpy.client.aio.connections import Connections
from etcdpy.client.aio.removals import remove_after_cancel
from etcdpy.client.errors import ClientClosed, EtcdError, LeaseLost
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.keeping import Keeping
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
        self._task: asyncio.Task[None] | None = None

    @property
    def held(self) -> bool:
        """False as soon as another client may hold it."""
        return self._keeping.held

    async def __aenter__(self) -> Self:
        if self._inside not in (0, os.getpid()):  # the parent ends its turn only in its own memory
            self._turn, self._inside = asyncio.Lock(), 0
        wait = self._keeping.wait
        try:
            async with asyncio.timeout(None if wait is None or not self._turn.locked() else wait):
                await self._turn.acquire()
        except TimeoutError:
            key = self._keeping.key
            raise TimeoutError(f"{key} is held by another task, and was not free within {wait} s") from None
        self._inside = os.getpid()
        try:
            await self._begin()
        except BaseException:
            self._end_turn()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        if self._inside != os.getpid():
            return
        assert self._task is not None
        self._task.cancel()
        self._keeping.on_disowned = None  # the task's exception refers to it, which would be a cycle
        try:
            await self._end(self._keeping)
        except (LeaseLost, ClientClosed):
            if error is None:
                raise
        except asyncio.CancelledError:
            await remove_after_cancel(self._give_up(self._keeping))
            raise
        finally:
            self._end_turn()

    def _end_turn(self) -> None:
        self._inside = 0
        self._turn.release()

    async def _begin(self) -> None:
        self._keeping = keeping = self._make()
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


class AsyncHeldLock(AsyncHeld[Lock]):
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
