"""The timer that ends a response whose client has stopped reading."""

from __future__ import annotations

import asyncio
import fcntl
import socket
import termios
from collections.abc import Callable

from etcdpy.process import memory

_BYTES_ACKED = slice(120, 128)
"""In Linux's `struct tcp_info`."""


class StallTimer:
    """Calls `on_stalled` when, for `STALL_SECONDS`, the transport sends nothing and `progress` stays the same."""

    def __init__(
        self, transport: asyncio.Transport, on_stalled: Callable[[], object], progress: Callable[[], int] = int
    ) -> None:
        self._transport, self._on_stalled, self._progress = transport, on_stalled, progress
        self._timer: asyncio.TimerHandle
        self._tick(None)

    def _tick(self, before: object) -> None:
        state = self._progress(), self._transport.get_write_buffer_size(), _kernel_progress(self._transport)
        if state == before:
            self._on_stalled()
        else:
            self._timer = asyncio.get_running_loop().call_later(memory.STALL_SECONDS, self._tick, state)

    def cancel(self) -> None:
        self._timer.cancel()


def _kernel_progress(transport: asyncio.Transport) -> bytes:
    """Changes while the kernel's buffer drains. That may take minutes before the socket is writable again."""
    raw = transport.get_extra_info("socket")
    try:
        unsent = fcntl.ioctl(raw, termios.TIOCOUTQ, bytes(4))
        if not any(unsent) or raw.family == socket.AF_UNIX:
            return unsent
        return bytes(raw.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_ACKED.stop)[_BYTES_ACKED])
    except (OSError, TypeError, ValueError):  # the socket is closed, or this is not Linux
        return b""
