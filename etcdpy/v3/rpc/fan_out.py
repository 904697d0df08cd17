"""Gives the watch streams of a member their turns, in slices of a few milliseconds."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final

SLICE_SECONDS: Final = 0.005


class FanOut:
    def __init__(self) -> None:
        self._steps: deque[Callable[[], bool]] = deque()
        self._is_running = False

    def schedule(self, step: Callable[[], bool]) -> None:
        """Calls `step` until it returns False, after those that were scheduled before."""
        self._steps.append(step)
        if not self._is_running:
            self._is_running = True
            asyncio.get_running_loop().call_soon(self._run_slice)

    def _run_slice(self) -> None:
        steps, end = self._steps, perf_counter() + SLICE_SECONDS
        try:
            while steps and perf_counter() < end:
                step = steps.popleft()
                if step():
                    steps.appendleft(step)
        finally:  # a failed step must not stop all watches
            self._is_running = bool(steps)
            if steps:
                asyncio.get_running_loop().call_soon(self._run_slice)
