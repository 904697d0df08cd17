"""A member's requests for other threads, such as those of synchronous views."""

from __future__ import annotations

import asyncio
import concurrent.futures
import os
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, Generic, Protocol, TypeVar

from cluster.errors import RequestTimeout, Stopped

State = TypeVar("State")
State_co = TypeVar("State_co", covariant=True)
Result = TypeVar("Result")

POLL_SECONDS: Final = 0.1


class AsyncRequests(Protocol[State_co]):
    async def propose(self, command: Any) -> Any: ...
    async def read(self) -> State_co: ...


class BlockingMember(Generic[State]):
    """A thread-safe, blocking interface to a member, available as `member.blocking`.

    Its methods raise the same errors as those of `LocalMember`. Calling them from the member's own event loop or from a
    forked process raises `RuntimeError`.
    """

    def __init__(
        self, member: AsyncRequests[State], running: asyncio.Task[Exception | None], timeout_seconds: float
    ) -> None:
        """
        Args:
            running: The task that finishes when the member stops, and returns the member's error.
            timeout_seconds: The maximum wait for a hung event loop. Requests have their own timeouts.
        """
        self._member = member
        self._running = running
        self._timeout_seconds = timeout_seconds
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._tasks: set[asyncio.Task[Any]] = set()

    def propose(self, command: Any) -> Any:
        """Replicate a command, and block until its result is available. See `LocalMember.propose`."""
        return self._call(partial(self._member.propose, command))

    def read(self, function: Callable[[State], Result]) -> Result:
        """Perform a linearizable read, and return `function(state_machine)`.

        The function runs in the member's event loop, between two commands. It must be fast, and must copy any data that
        later commands could change.
        """
        if not callable(function):
            raise TypeError(f"function is {function!r}: expected a function that gets the state machine")
        return self._call(partial(self._read, function))

    async def _read(self, function: Callable[[State], Result]) -> Result:
        return function(await self._member.read())

    def _call(self, request: Callable[[], Awaitable[Result]]) -> Result:
        if os.getpid() != self._pid:  # the thread of its event loop was not copied, so nobody would respond
            raise RuntimeError(f"the member runs in process {self._pid}, and this is a fork: open it after the fork")
        if _running_loop() is self._loop:
            raise RuntimeError("member.blocking would block the member's own event loop: await the member's method")
        result: concurrent.futures.Future[Result] = concurrent.futures.Future()
        try:
            self._loop.call_soon_threadsafe(self._start, request, result)
        except RuntimeError:  # the event loop is closed
            raise self._reason_of_end()  # noqa: B904 - keeps the cause of ApplyFailed
        deadline = time.monotonic() + self._timeout_seconds
        try:
            while not concurrent.futures.wait([result], POLL_SECONDS).done:
                # After the member's end, the program may close its event loop, or block it to wait for this thread.
                if (self._running.done() or self._loop.is_closed()) and not result.done():
                    raise self._reason_of_end()
                if time.monotonic() >= deadline:
                    raise RequestTimeout
            return result.result()
        finally:
            result.cancel()

    def _reason_of_end(self) -> Exception:
        has_result = self._running.done() and not self._running.cancelled() and not self._running.exception()
        failure = self._running.result() if has_result else None
        return Stopped() if failure is None else failure.with_traceback(None)

    def _start(self, request: Callable[[], Awaitable[Result]], result: concurrent.futures.Future[Result]) -> None:
        """Unlike `run_coroutine_threadsafe`, this leaves no coroutine unawaited if the event loop ends first."""
        if result.set_running_or_notify_cancel():
            task = asyncio.ensure_future(request())
            self._tasks.add(task)
            task.add_done_callback(partial(self._finish, result))

    def _finish(self, result: concurrent.futures.Future[Result], task: asyncio.Task[Result]) -> None:
        self._tasks.discard(task)
        if (failure := Stopped() if task.cancelled() else task.exception()) is not None:
            result.set_exception(failure)
        else:
            result.set_result(task.result())


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
