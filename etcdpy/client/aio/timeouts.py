"""Timeouts for many calls with few timers: a timer of asyncio costs a tenth of a call."""

from __future__ import annotations

import asyncio
from math import inf
from typing import Final

LATE_PART: Final = 0.01
MAX_LATE_SECONDS: Final = 0.02
"""A new timer is late by this part of its time, so that the next waits can use it. The maximum holds for all."""


class _Group:
    """Waits that end at the same time."""

    def __init__(self, loop: asyncio.AbstractEventLoop, ends: float) -> None:
        self.ends = ends
        self.waiting: set[asyncio.Future[None]] = set()
        self.timer = loop.call_at(ends, self._end)

    def _end(self) -> None:
        self.ends = -inf
        for woken in self.waiting:
            wake(woken)


class Timeouts:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._newest = _Group(loop, 0.0)

    async def wait(self, woken: asyncio.Future[None], seconds: float) -> None:
        """Until the future is done, or the time is over."""
        group, ends = self._newest, self._loop.time() + seconds
        if not ends <= group.ends <= ends + MAX_LATE_SECONDS:
            if not group.waiting:
                group.timer.cancel()
            group = self._newest = _Group(self._loop, ends + min(seconds * LATE_PART, MAX_LATE_SECONDS))
        group.waiting.add(woken)
        try:
            await woken
        finally:
            group.waiting.remove(woken)
            if not group.waiting and group is not self._newest:
                group.timer.cancel()


def wake(woken: asyncio.Future[None]) -> None:
    if not woken.done():
        woken.set_result(None)
