"""Locks, elections, leases, counters and queues for asyncio. A task refreshes the held key."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from types import TracebackType
from typing import Self, TypeVar

from etcdpy.client.aio.connections import Connections
from etcdpy.client.aio.removals import Removal, remove_after_cancel
from etcdpy.client.errors import ClientClosed, EtcdError, LeaseLost
from etcdpy.client.flow import now, seconds_of
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.holding import BaseHeld, Claim
from etcdpy.client.recipes.keeping import Keeping, acquire_seconds
from etcdpy.client.recipes.lock import Lock

Kept = TypeVar("Kept", bound=Keeping)


class AsyncHeld(BaseHeld[Kept]):
    """An asynchronous context manager. The client holds the key inside its block. It can be used again, and tasks can
    share it: only one at a time is inside. A child that is forked inside the block doesn't hold the key, and leaves it
    alone."""

    def __init__(self, connections: Connections, make: Callable[[], Kept]) -> None:
        super().__init__(make)
        self._connections = connections
        self._ended = asyncio.Event()
        """Set when the renewals of the latest key stop."""

    def _caller(self) -> asyncio.Task[object] | None:
        try:
            return asyncio.current_task()
        except RuntimeError:  # another thread reads `held`
            return None

    async def __aenter__(self) -> Self:
        await self._acquire(None, is_block=True)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        if (claim := self._holding.release(None)) is None:
            return
        try:
            await self._remove_key(claim.keeping)
        except (LeaseLost, ClientClosed):
            if error is None:
                raise
        finally:
            self._holding.leave(claim)

    async def wait_lost(self, timeout: float | None = None) -> bool:  # noqa: ASYNC109 - it is a result, and no error
        """Returns True as soon as `held` is false, and False after the timeout. True is final, as with `held`."""
        deadline = now() + seconds_of("timeout", timeout)
        keeping, ended = self._keeping, self._ended
        while self._keeping is keeping and self.held:
            if now() >= deadline:
                return False
            await wait_for_event(ended, keeping.seconds_to_next_check(deadline))
        return True

    async def _acquire(self, seconds: float | None, is_block: bool = False) -> None:
        """Raises TimeoutError after these seconds, or without them after the lock's own `wait`."""
        holding, is_first = self._holding, asyncio.Event()
        claim = Claim(self._make(), self._caller(), is_first.set, seconds, is_block)
        try:
            holding.enqueue(claim)
            while (wait := holding.seconds_to_wait(claim)) is not None:
                await wait_for_event(is_first, wait)
            await self._begin(claim)
        except BaseException:
            holding.leave(claim)
            raise
        holding.acquired(claim)

    async def _remove_key(self, keeping: Kept) -> None:
        try:
            await self._end(keeping)
        except asyncio.CancelledError:
            await remove_after_cancel(self._give_up(keeping))
            raise

    async def _begin(self, claim: Claim[Kept]) -> None:
        keeping, candidates = claim.keeping, self._connections.candidates
        candidates.add(keeping)
        try:
            await self._connections.run(self._holding.begin(claim))
            candidates.require_open()
        except asyncio.CancelledError:
            await remove_after_cancel(self._give_up(keeping))
            raise
        except Exception:
            keeping.disown()
            candidates.forget(keeping)
            raise
        self._ended = ended = asyncio.Event()
        keeping.on_disowned = partial(_stop_soon, asyncio.create_task(self._keep(keeping, ended)), ended)

    async def _keep(self, keeping: Kept, ended: asyncio.Event) -> None:
        with contextlib.suppress(ClientClosed):
            await self._connections.run(keeping.keep())
            ended.set()
            if await self._connections.run(keeping.discard()):
                self._connections.candidates.forget(keeping)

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


async def wait_for_event(event: asyncio.Event, seconds: float) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


def _stop_soon(task: asyncio.Task[None], ended: asyncio.Event) -> None:
    """The client may be closed in another event loop, also after the end of the task's."""
    with contextlib.suppress(RuntimeError):
        task.get_loop().call_soon_threadsafe(task.cancel)
        task.get_loop().call_soon_threadsafe(ended.set)


class AsyncAcquirable(AsyncHeld[Kept]):
    """The methods of `asyncio.Lock`, for code that can't use one block."""

    async def acquire(self, blocking: bool = True, timeout: float | None = -1) -> bool:  # noqa: ASYNC109 - no error
        """Returns True with the lock. Returns False if it is not free within `timeout` seconds, or at once with
        `blocking=False`. Without these, it waits as a block does, and raises TimeoutError after the lock's `wait`.
        After a loss, it acquires the lock again, with no need for `release`."""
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
        if (claim := self._holding.release(self._caller(), in_background=True)) is None:
            raise RuntimeError(f"{self._keeping.key} can't be released, because it is not acquired")
        claim.keeping.stop_renewing()  # the removal may be cancelled before it starts
        removal = Removal(self._remove_key(claim.keeping))
        removal.task.add_done_callback(lambda _: self._holding.leave(claim))
        return removal

    def locked(self) -> bool:
        """Whether this object was acquired, and not yet released. Only `held` tells that the lock isn't lost."""
        return self._holding.is_acquired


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
