"""Measures how late the event loop runs its timers. A busy member answers late, and sends its heartbeats late."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from etcdpy.base.moved import logger_name
from etcdpy.server.process.limited_warnings import SlowWarning

log = logging.getLogger(logger_name(__name__))

EXPECTED_SECONDS: Final = 0.25
WINDOW_SECONDS: Final = 30.0


class EventLoopLag:
    """The caller calls `check` after each pause of `interval` seconds. `monotonic` is a clock in seconds."""

    def __init__(self, interval: float, monotonic: Callable[[], float]) -> None:
        self._interval = interval
        self._monotonic = monotonic
        self._warning = SlowWarning(log, "the event loop was blocked", EXPECTED_SECONDS)
        self._last: float | None = None
        self._window_began = monotonic()
        self._longest = self._longest_before = 0.0

    def check(self) -> None:
        now = self._monotonic()
        lag = 0.0 if self._last is None else max(now - self._last - self._interval, 0.0)
        self._last = now
        if now - self._window_began >= WINDOW_SECONDS:
            self._longest_before, self._longest = self._longest, 0.0
            self._window_began = now
        self._longest = max(self._longest, lag)
        if lag > EXPECTED_SECONDS:
            self._warning.add(lag)

    @property
    def seconds(self) -> float:
        """The longest delay of the last 30 to 60 seconds, so that no scrape misses a short one."""
        return max(self._longest, self._longest_before)
