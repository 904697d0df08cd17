"""The timer that ends a response whose client has stopped reading."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from etcdpy.server.http.link import Link
from etcdpy.server.process import memory
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.work import Work

BYTES_PER_PERIOD = 256 << 10
MAX_PERIODS = 30
"""`curl --limit-rate` takes megabytes at once, and then pauses. So what a client has taken earns it more periods."""


class StallTimer:
    """Calls `end` when, for `STALL_SECONDS`, the transport sends nothing and `progress` stays the same."""

    def __init__(
        self, link: Link, end: Callable[[], object], work: Work, progress: Callable[[], float] = float
    ) -> None:
        self._link, self._end, self._progress = link, end, progress
        self._may_pause = work.may_pause and not work.holds_room
        self._timer: asyncio.TimerHandle
        self._tick(None, 0)

    def _tick(self, before: object, periods: int) -> None:
        unsent, taken = self._link.progress()
        state = self._progress(), self._link.transport.get_write_buffer_size(), unsent, taken
        periods = periods + 1 if state == before else 0
        if periods > (
            MAX_PERIODS if self._may_pause else min(MAX_PERIODS, self._earning(unsent, taken) // BYTES_PER_PERIOD)
        ):
            REFUSALS["stalled"] += 1
            self._end()
        else:
            self._timer = asyncio.get_running_loop().call_later(memory.STALL_SECONDS, self._tick, state, periods)

    def _earning(self, unsent: int, taken: int) -> int:
        """The bytes that earn the client more periods. The arguments are those of `Link.progress`."""
        return taken

    def cancel(self) -> None:
        self._timer.cancel()


class StreamStallTimer(StallTimer):
    """For a stream of HTTP/2. A client that pauses there withholds its window, and the socket looks idle. So the
    bytes are counted here: those of the connection that have left its buffers, but at most `limit` of them."""

    def __init__(
        self,
        link: Link,
        end: Callable[[], object],
        work: Work,
        progress: Callable[[], float],
        limit: Callable[[], int],
    ) -> None:
        self._share, self._limit = work.share, limit
        super().__init__(link, end, work, progress)

    def _earning(self, unsent: int, taken: int) -> int:
        return max(0, min(self._limit(), self._share.bytes_out - self._link.transport.get_write_buffer_size() - unsent))
