"""The timer that ends a response whose client has stopped reading."""

from __future__ import annotations

import asyncio
import fcntl
import socket
import sys
import termios
from collections.abc import Callable

from etcdpy.process import memory
from etcdpy.process.record import REFUSALS
from etcdpy.process.work import Work

BYTES_PER_PERIOD = 256 << 10
MAX_PERIODS = 30
"""`curl --limit-rate` takes megabytes at once, and then pauses. So what a client has taken earns it more periods."""

_BYTES_ACKED = slice(120, 128)
"""In Linux's `struct tcp_info`."""


class StallTimer:
    """Calls `end` when, for `STALL_SECONDS`, the transport sends nothing and `progress` stays the same."""

    def __init__(
        self, transport: asyncio.Transport, end: Callable[[], object], work: Work, progress: Callable[[], float] = float
    ) -> None:
        self._transport, self._end, self._progress = transport, end, progress
        self._may_pause = work.may_pause and not work.holds_room
        self._timer: asyncio.TimerHandle
        self._tick(None, 0)

    def _tick(self, before: object, periods: int) -> None:
        unsent, taken = kernel_progress(self._transport)
        state = self._progress(), self._transport.get_write_buffer_size(), unsent, taken
        periods = periods + 1 if state == before else 0
        if periods > (
            MAX_PERIODS if self._may_pause else min(MAX_PERIODS, self._earning(unsent, taken) // BYTES_PER_PERIOD)
        ):
            REFUSALS["stalled"] += 1
            self._end()
        else:
            self._timer = asyncio.get_running_loop().call_later(memory.STALL_SECONDS, self._tick, state, periods)

    def _earning(self, unsent: int, taken: int) -> int:
        """The bytes that earn the client more periods. The arguments are those of `kernel_progress`."""
        return taken

    def cancel(self) -> None:
        self._timer.cancel()


class StreamStallTimer(StallTimer):
    """For a stream of HTTP/2. A client that pauses there withholds its window, and the socket looks idle. So the
    bytes are counted here: those of the connection that have left its buffers, but at most `limit` of them."""

    def __init__(
        self,
        transport: asyncio.Transport,
        end: Callable[[], object],
        work: Work,
        progress: Callable[[], float],
        limit: Callable[[], int],
    ) -> None:
        self._share, self._limit = work.share, limit
        super().__init__(transport, end, work, progress)

    def _earning(self, unsent: int, taken: int) -> int:
        return max(0, min(self._limit(), self._share.bytes_out - self._transport.get_write_buffer_size() - unsent))


def kernel_progress(transport: asyncio.Transport) -> tuple[int, int]:
    """The bytes in the kernel's buffer. If there are any, also those that the client has taken from it."""
    raw = transport.get_extra_info("socket")
    try:
        unsent = int.from_bytes(fcntl.ioctl(raw, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
        if not unsent or raw.family == socket.AF_UNIX:
            return unsent, 0
        info = raw.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_ACKED.stop)
    except (OSError, TypeError, ValueError):  # the socket is closed, or this is not Linux
        return 0, 0
    return unsent, int.from_bytes(info[_BYTES_ACKED], sys.byteorder)
