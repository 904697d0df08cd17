"""Completes the results of large ranges and comparisons in slices.

The results take turns, and all of them together get one slice in each iteration of the event loop. So many large reads
delay other clients no more than one does.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Any, Final

from etcdpy.v3.errors import RequestError
from etcdpy.v3.store.ranges import RangeResult
from etcdpy.v3.store.transaction import TxnResult

SLICE_SECONDS: Final = 0.003


class LargeReads:
    def __init__(self) -> None:
        self._waiting: deque[tuple[RangeResult | TxnResult, Callable[[Any], None]]] = deque()
        self._is_scheduled = False

    def complete(self, result: RangeResult | TxnResult, done: Callable[[Any], None]) -> None:
        """Calls `done` later, with the result or a RequestError."""
        self._waiting.append((result, done))
        self._schedule()

    def _schedule(self) -> None:
        if self._waiting and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._run_slice)

    def _run_slice(self) -> None:
        self._is_scheduled = False
        end = perf_counter() + SLICE_SECONDS
        try:
            while self._waiting and self._advance_first(end):
                pass
        finally:
            self._schedule()

    def _advance_first(self, end: float) -> bool:
        """Returns whether there is time for the next result."""
        result, done = self._waiting.popleft()
        try:
            for _ in result.rest or ():
                if perf_counter() > end:
                    self._waiting.append((result, done))
                    return False
        except RequestError as refusal:
            done(refusal)
        else:
            result.rest = None
            done(result)
        return perf_counter() <= end
