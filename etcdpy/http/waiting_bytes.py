"""Limits the memory for received bytes that wait: incomplete heads, and requests after an unanswered one."""

from __future__ import annotations

from typing import Protocol

MAX_WAITING_BYTES = 56 << 20
"""A growing `bytearray` allocates an eighth more than it needs, so this uses up to 64 MiB."""


class Closable(Protocol):
    def force_close(self) -> None:
        """Closes the connection, and reports that it has no waiting bytes any more."""


class WaitingBytes:
    """All connections together keep at most `MAX_WAITING_BYTES`. Above that, the connection that has waited longest is
    closed."""

    def __init__(self) -> None:
        self._sizes: dict[Closable, int] = {}
        self._total = 0

    def update(self, connection: Closable, size: int) -> None:
        self._total += size - self._sizes.get(connection, 0)
        if not size:  # `force_close` calls this with size 0, and thousands of nested calls would overflow the stack
            self._sizes.pop(connection, None)
            return
        self._sizes[connection] = size
        while self._total > MAX_WAITING_BYTES:
            next(iter(self._sizes)).force_close()
