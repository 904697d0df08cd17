"""Holds calls during a normal startup, for clients that would not retry a refusal.

A script may start a member and send a request as soon as the port is open. That request waits here until the member has
caught up. Every wait is bounded, because the member may be cut off for good while the others work. A call that has
waited in vain was never proposed, so it is safe to retry. `admission.py` decides which calls wait, and for how long.
"""

from __future__ import annotations

import asyncio
import sys
from functools import partial
from typing import Any, Final

from etcdpy.server.login.policy import Policy
from etcdpy.server.process.startup_refusals import report_startup_refusal
from etcdpy.server.process.work import Work, resolve
from etcdpy.server.v3.errors import CANCELED, UNAVAILABLE, ErrorKind, NotReady, RequestError

MAX_BYTES = 128 << 20
"""For all waiting calls together."""
CALL_BYTES: Final = 8 << 10
"""About the memory of a call with its task, without its request."""


class StartupQueue:
    """The calls that wait, and their memory."""

    def __init__(self, policy: Policy) -> None:
        self._policy = policy
        self._sizes: dict[Wait, int] = {}  # in the order of arrival
        self._total_bytes = 0
        policy.on_caught_up.append(partial(self.release_all, None))

    def begin_wait(self, work: Work, request: Any, seconds: float) -> Wait:
        """The call is refused after `seconds`, which may be 0."""
        wait = Wait(self, work)
        self._sizes[wait] = 0
        if seconds > 0:
            self.charge(wait, CALL_BYTES + _memory_of(request))
            work.cancel_at_end(asyncio.get_running_loop().call_later(seconds, self._refuse, wait))
            work.cancel_at_end(wait)
        else:
            self._refuse(wait)
        return wait

    def charge(self, wait: Wait, size: int) -> None:
        """Adds to the memory of a call that still waits. Above the limit, the call is refused."""
        self._sizes[wait] += size
        self._total_bytes += size
        if self._total_bytes > MAX_BYTES:
            self._refuse(wait)

    def _refuse(self, wait: Wait) -> None:
        if wait in self._sizes:
            reason = self._policy.unready_reason()
            report_startup_refusal(wait.work.share, reason, self._policy.grace_seconds())
            self.release(wait, ErrorKind(UNAVAILABLE, reason))

    def release(self, wait: Wait, error: ErrorKind | None) -> None:
        if wait in self._sizes:
            self._total_bytes -= self._sizes.pop(wait)
            wait.end(error)

    def release_all(self, error: ErrorKind | None) -> None:
        for wait in list(self._sizes):
            self.release(wait, error)


class Wait:
    """The wait of one call. Meanwhile its work is endless, so it doesn't delay a stop."""

    def __init__(self, queue: StartupQueue, work: Work) -> None:
        self.work = work
        self.has_ended = False
        self._queue = queue
        self._was_endless = work.is_endless
        self._error: asyncio.Future[ErrorKind | None] = asyncio.get_running_loop().create_future()
        work.make_endless()

    async def finished(self) -> None:
        """Returns when the call may begin. Raises RequestError."""
        if (error := await self._error) is not None:
            raise RequestError(error) if error == CANCELED else NotReady(error)

    def add_request(self, request: Any) -> None:
        """Counts the memory of a request that a stream keeps for later."""
        self._queue.charge(self, _memory_of(request))

    def cancel(self) -> None:
        self._queue.release(self, CANCELED)

    def end(self, error: ErrorKind | None) -> None:
        """Thousands of calls may go on together, so each does it in its client's turn."""
        self.has_ended = True
        self.work.is_endless = self._was_endless
        if error is None:
            self.work.share.wake(partial(resolve, self._error, None))
        else:
            resolve(self._error, error)


def _memory_of(value: Any) -> int:
    parts = list(value.values()) if isinstance(value, dict) else value
    return sys.getsizeof(value) + (sum(map(_memory_of, parts)) if isinstance(parts, (list, tuple)) else 0)
