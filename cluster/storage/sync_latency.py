"""Tells a slow disk from a busy one, and from a single slow fsync."""

from __future__ import annotations

from collections import deque
from typing import Final

SLOW_SECONDS: Final = 0.02
"""A disk counts as slow if each of its last `SAMPLES` synced writes took longer than this."""
SAMPLES: Final = 3

BYTES_PER_SECOND: Final = 25e6
"""The time to transfer the data at this rate is not counted as latency."""


class SyncLatency:
    """`slow_for` is the total latency of the writes since the last fast one, in seconds. `slow_seconds` is the
    shortest recent latency of a slow disk, or 0 for a fast one. Any thread may read them."""

    def __init__(self) -> None:
        self.slow_for = self.slow_seconds = 0.0
        self._samples: deque[float] = deque(maxlen=SAMPLES)

    def add(self, seconds: float, size: int) -> None:
        seconds -= size / BYTES_PER_SECOND
        if seconds > SLOW_SECONDS:
            self._samples.append(seconds)
            self.slow_for += seconds
            if len(self._samples) == SAMPLES:
                self.slow_seconds = min(self._samples)
        elif self.slow_for:
            self._samples.clear()
            self.slow_for = self.slow_seconds = 0.0
