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
    """An asynchronous context manager that holds a key and renews it until the block exits.

    It is reusable, and tasks can share it: only one at a time enters the block. A child process forked inside the block
    neither holds nor removes the key.
    """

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
        """Wait until the lock or lease is lost.

        Returns:
            True as soon as `held` is false, which is final. False if it is still held after `timeout` seconds.
        """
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
        """Acquire the lock. A lost lock can be acquired again without calling `release`.

        Args:
            blocking: If false, do not wait for another holder.
            timeout: The maximum wait in seconds. By default, the lock's `wait` applies.

        Returns:
            True if the lock was acquired. False if it was not free within `timeout`, or immediately with
            `blocking=False`.

        Raises:
            TimeoutError: Neither argument was given, and the lock's `wait` has elapsed.
        """
        seconds = acquire_seconds(blocking, timeout)
        try:
            await self._acquire(seconds)
        except TimeoutError:
            if seconds is None:
                raise
            return False
        return True

    def release(self) -> Awaitable[None]:
        """Release the lock. Any task may call this.

        The key is removed in the background. Await the result to wait for the removal.

        Raises:
            RuntimeError: The lock is not acquired.
            LeaseLost: The lock was lost before the release. Raised only if the result is awaited.
        """
        asyncio.get_running_loop()  # in another thread, it fails before it has changed anything
        if (claim := self._holding.release(self._caller(), in_background=True)) is None:
            raise RuntimeError(f"{self._keeping.key} can't be released, because it is not acquired")
        claim.keeping.stop_renewing()  # the removal may be cancelled before it starts
        removal = Removal(self._remove_key(claim.keeping))
        removal.task.add_done_callback(lambda _: self._holding.leave(claim))
        return removal

    def locked(self) -> bool:
        """Return whether this object has been acquired and not yet released. Use `held` to detect a lost lock."""
        return self._holding.is_acquired


class AsyncHeldLock(AsyncAcquirable[Lock]):
    """A distributed lock, returned by `AsyncClient.lock` and `AsyncClient.election`.

    Example:
        async with client.lock("/locks/report", ttl=10) as lock:
            print(lock.token)
    """

    @property
    def token(self) -> int:
        """The fencing token: a number larger than the token of any earlier holder."""
        return self._keeping.token


class AsyncCounter:
    """A distributed counter, returned by `AsyncClient.counter`."""

    def __init__(self, connections: Connections, flows: counter.Counter) -> None:
        self._run = connections.run
        self._flows = flows

    async def add(self, n: int = 1) -> int:
        """Add `n` atomically, and return the new value.

        Raises:
            UnknownOutcome: The client could not determine whether the addition was applied.
        """
        return await self._run(self._flows.add(n))

    async def value(self) -> int:
        """Return the current value, which is 0 before the first addition."""
        return await self._run(self._flows.value())


class AsyncQueue:
    """A distributed FIFO queue of strings, returned by `AsyncClient.queue`."""

    def __init__(self, connections: Connections, flows: queue.Queue) -> None:
        self._run = connections.run
        self._flows = flows

    async def put(self, value: str) -> None:
        """Append a value to the queue."""
        await self._run(self._flows.put(value))

    async def get(self, wait: float | None = None) -> str:
        """Remove and return the oldest value, waiting if the queue is empty.

        Raises:
            TimeoutError: No value arrived within `wait` seconds.
        """
        return await self._run(self._flows.get(wait))
