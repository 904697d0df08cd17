"""Limits the memory of HTTP/1.x requests that backpressure can't reach.

A client that waits for each response slows down with the member. One that closes its connection and retries does not,
so its requests would pile up. They can't simply be dropped, because a half-closed client may still want its response.
Pipelined requests count too, because they can hide the FIN: a paused socket never delivers it.
"""

from __future__ import annotations

import asyncio
import re
from typing import Final, Protocol

from etcdpy.server.http.parser import likely_end_of_chunks
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.scheduler import Share

BACKLOG_BYTES = 48 << 20
"""Less than a request pool, so that abandoned uploads can't keep the pool full."""
FREE_BACKLOG_BYTES: Final = 16 << 10
"""A connection with no more than this is never closed."""
LEAST_CONNECTIONS: Final = 16
"""This many always fit, whatever `--max-request-bytes` allows."""
CHECK_SECONDS: Final = 0.1
HEAD_BYTES: Final = 8 << 10

_FRAMING: Final = re.compile(rb"\ncontent-length:[ \t]*(\d{1,19})|\ntransfer-encoding:", re.IGNORECASE)


class Holder(Protocol):
    share: Share

    def backlog_bytes(self) -> int: ...

    def abort(self) -> None: ...


class Backlog:
    """Above the limit, closes the connections of a port that have gone longest without starting a request.
    A timer does the counting, so requests that are served promptly cost nothing."""

    def __init__(self) -> None:
        self._holders: dict[Holder, int] = {}  # with their request counts, oldest first
        self._is_due = False

    def add(self, holder: Holder) -> None:
        """Call this whenever the connection's backlog may have grown."""
        if self._holders.get(holder) != holder.share.requests:
            self.discard(holder)
            self._holders[holder] = holder.share.requests
        if not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check)

    def discard(self, holder: Holder) -> None:
        self._holders.pop(holder, None)

    def _check(self) -> None:
        self._is_due, total = False, 0
        for holder in reversed(list(self._holders)):
            size = min(holder.backlog_bytes(), BACKLOG_BYTES // LEAST_CONNECTIONS)
            if size <= FREE_BACKLOG_BYTES:
                self.discard(holder)
            elif (total := total + size) > BACKLOG_BYTES:
                REFUSALS["memory"] += 1
                self.discard(holder)
                holder.abort()


def bytes_after_first_request(unparsed: bytes) -> int:
    """A cheap estimate, for input that the parser has not seen yet."""
    blank_line = unparsed.find(b"\r\n\r\n", 0, HEAD_BYTES)
    if blank_line < 0:
        return 0
    end = blank_line + 4
    if framing := _FRAMING.search(unparsed, 0, blank_line):
        end = end + int(framing[1]) if framing[1] else likely_end_of_chunks(unparsed, end) or len(unparsed)
    return max(0, len(unparsed) - end)
