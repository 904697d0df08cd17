"""The timer for a client that still sends, although it has its response.

If a socket is closed with unread input, the kernel resets the connection, and the client loses the response. Most
clients read only after they have sent everything. So one that uploads 4 MB would get a broken pipe instead of `request
is too large`. So the connection drops the rest of the request before it closes, like nginx's `lingering_close`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from etcdpy.server.process.record import Record

IDLE_SECONDS = 5.0
TOTAL_SECONDS = 30.0


class LingerTimer:
    """Calls `end` when the client has sent nothing for `IDLE_SECONDS`, and after `TOTAL_SECONDS` in any case."""

    def __init__(self, client: Record, end: Callable[[], object]) -> None:
        self._client, self._end = client, end
        self._ends_at = asyncio.get_running_loop().time() + TOTAL_SECONDS
        self._timer: asyncio.TimerHandle
        self._tick(-1)

    def _tick(self, bytes_before: int) -> None:
        loop, received = asyncio.get_running_loop(), self._client.bytes_in
        if received == bytes_before or loop.time() >= self._ends_at:
            self._end()
        else:
            self._timer = loop.call_later(min(IDLE_SECONDS, self._ends_at - loop.time()), self._tick, received)

    def cancel(self) -> None:
        self._timer.cancel()
