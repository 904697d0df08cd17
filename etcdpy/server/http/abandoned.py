"""Finds the HTTP/1.x connections whose clients have given up, when many requests wait for the member.

A client that times out and reconnects escapes backpressure, so its requests would pile up. Reading can't detect it: a
paused socket delivers no FIN, and a FIN may be a half-close from a client that still wants its response. But a closed
socket answers any data with a reset. Every response begins with `HTTP/1.`, so the member sends those bytes early, one
at a time. A client that still waits receives the same response as ever.
"""

from __future__ import annotations

import asyncio
from typing import Final, Protocol

from etcdpy.server.http.link import Link
from etcdpy.server.http.output import Output
from etcdpy.server.process.scheduler import Share

TOLERATED_CONNECTIONS = 128
"""Up to this many suspects, none is probed."""
CHECK_SECONDS: Final = 0.1
FIRST_PROBE_SECONDS: Final = 0.2
BACKOFF: Final = 3
"""The seventh and last probe comes after 146 seconds."""


class Suspect(Protocol):
    share: Share
    link: Link
    output: Output

    def may_be_abandoned(self) -> bool: ...

    def abort(self) -> None: ...


class Suspects:
    """The connections of a port that are paused or have reached EOF, and whose next response has not begun."""

    def __init__(self) -> None:
        self._waiting: dict[Suspect, tuple[int, float]] = {}  # the number of the request, and since when
        self._is_due = False

    def add(self, suspect: Suspect) -> None:
        known = self._waiting.get(suspect)
        if known is None or known[0] != suspect.share.requests:
            self._waiting[suspect] = suspect.share.requests, asyncio.get_running_loop().time()
        self._check_later()

    def discard(self, suspect: Suspect) -> None:
        self._waiting.pop(suspect, None)

    def _check_later(self) -> None:
        if self._waiting and not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check)

    def _check(self) -> None:
        self._is_due = False
        self._waiting = {one: wait for one, wait in self._waiting.items() if one.may_be_abandoned()}
        self._check_later()
        if len(self._waiting) <= TOLERATED_CONNECTIONS:
            return
        now = asyncio.get_running_loop().time()
        for suspect, (_, since) in list(self._waiting.items()):
            if suspect.link.was_reset():
                suspect.abort()
            elif now - since >= FIRST_PROBE_SECONDS * BACKOFF**suspect.output.early_bytes:
                suspect.output.send_early_byte()
