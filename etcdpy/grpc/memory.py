"""The last limit for memory that has no reservation: open calls, the data in their windows, and queued output.

Flow control keeps a client far below it, unless it leaves thousands of calls unfinished or unread.
"""

from __future__ import annotations

from typing import Final

from etcdpy.http.waiting_bytes import Closable

MAX_HELD_BYTES = 128 << 20
FREE_BYTES: Final = 256 << 10
"""What each connection may hold without counting, so that thousands of honest ones don't reach the limit."""


class HeldBytes:
    """All connections together hold at most `MAX_HELD_BYTES`. Above that, the one that holds most is closed."""

    def __init__(self) -> None:
        self._sizes: dict[Closable, int] = {}
        self._total = 0

    def update(self, connection: Closable, size: int) -> None:
        counted = max(0, size - FREE_BYTES)
        self._total += counted - self._sizes.pop(connection, 0)
        if counted:
            self._sizes[connection] = counted
        while self._total > MAX_HELD_BYTES:
            largest = max(self._sizes, key=self._sizes.__getitem__)
            self._total -= self._sizes.pop(largest)
            largest.force_close()
