"""Spreads the beginnings of many ranges over iterations of the event loop.

A range reads its first thousand keys at once, and one ReadIndex can release thousands of ranges together. Those that
wait here have not chosen their revision yet, so they hold nothing of the store.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final

from etcdpy.v3.rpc.large_reads import SLICE_SECONDS

MAX_WAITING: Final = 20_000
"""Beyond this, each new range makes the oldest one begin. That slows its sender down."""


class RangeQueue:
    def __init__(self) -> None:
        self._waiting: deque[Callable[[], None]] = deque()
        self._spent_seconds = 0.0  # in this iteration of the event loop
        self._is_scheduled = False

    def add(self, begin: Callable[[], None]) -> None:
        """Calls `begin` now or later, after all earlier ones."""
        self._waiting.append(begin)
        self._work()

    def _work(self) -> None:
        while self._waiting and (self._spent_seconds < SLICE_SECONDS or len(self._waiting) > MAX_WAITING):
            if not self._is_scheduled:
                self._is_scheduled = True
                asyncio.get_running_loop().call_soon(self._next_iteration)
            begun: float = perf_counter()
            self._waiting.popleft()()
            self._spent_seconds += perf_counter() - begun

    def _next_iteration(self) -> None:
        self._is_scheduled, self._spent_seconds = False, 0.0
        self._work()
