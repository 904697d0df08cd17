"""Returns free memory to the kernel.

By itself, glibc returns only the top of its heap. Buffers that come and go move through the rest, so a member with
a steady load slowly touches megabytes that it doesn't need. To an operator, and to a cgroup, that looks like a leak. So
when the process has grown, `malloc_trim` returns all free pages. It takes about a millisecond on a small heap, but
visits each free block. So the longer it takes, the rarer it runs.

Nothing can interrupt it. Where half of a store's values were deleted, it blocks the event loop for some tenths of a
second for each GB, and would cause elections. So a member with a large store keeps these megabytes instead.
"""

from __future__ import annotations

import ctypes
import time
from collections.abc import Callable
from typing import Final

PERIOD_SECONDS: Final = 10.0
REST_FACTOR: Final = 2000
"""A trim that needs 50 ms of CPU time is followed by 100 s without one."""
MIN_GROWTH_BYTES: Final = 1 << 20
MAX_DATA_BYTES: Final = 256 << 20

_LIBC: Final = ctypes.CDLL(None)


class FreeMemory:
    """Call `check` regularly. `monotonic` is in seconds. `size` is the memory that the stores don't explain."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._due_at = monotonic() + PERIOD_SECONDS
        self._lowest = 0.0  # of the sizes since the last trim

    def check(self, size: Callable[[], float], most_data_bytes: int = 0) -> None:
        """`most_data_bytes` is the largest size that the stores have had."""
        if self._monotonic() < self._due_at or most_data_bytes > MAX_DATA_BYTES:
            return
        now, seconds = size(), 0.0
        if now >= self._lowest + MIN_GROWTH_BYTES:
            begun = time.thread_time()
            trim()
            seconds, self._lowest = time.thread_time() - begun, size()
        self._lowest = min(self._lowest, now)
        self._due_at = self._monotonic() + max(PERIOD_SECONDS, REST_FACTOR * seconds)


def trim() -> None:
    """Does nothing with another C library than glibc."""
    if malloc_trim := getattr(_LIBC, "malloc_trim", None):
        malloc_trim(ctypes.c_size_t(0))
