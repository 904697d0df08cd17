"""Makes Python's garbage collector skip the store most of the time.

The store has no reference cycles, so the collector finds nothing there. But a full collection visits all nodes, which
takes about 50 ms for half a million of them, and by default, Python runs one each time the number of objects has grown
by a quarter. Here, full collections run at fixed times and seldom. The young generations are collected as usual, and
this finds nearly all cycles, for example of connections, tasks and exceptions.

A young collection visits at most some 10,000 objects, which takes about 2 ms. With ten times as many, it took 25 ms for
plain Python nodes, whenever 100,000 keys had been added.

Python starts a young collection only when the number of objects has grown. While keys are overwritten, it doesn't grow,
and the whole store would become young. So `check` starts young collections, too.
"""

from __future__ import annotations

import gc
import itertools
from collections.abc import Callable

FULL_COLLECTION_SECONDS = 600.0
_YOUNG, _MIDDLE, _NEVER = 1_000, 10, 1 << 30


class GarbageCollection:
    """Call `check` regularly. `monotonic` is in seconds."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        """Excludes all current objects from collections, because the loaded data stays in memory. Then enables the
        collector, which is off during the start."""
        gc.collect()
        self.exclude_present_objects()
        gc.set_threshold(_YOUNG, _MIDDLE, _NEVER)
        gc.enable()
        self._monotonic = monotonic
        self._last = monotonic()
        self._generations = itertools.cycle((0, 0, 0, 0, 1))

    def exclude_present_objects(self) -> None:
        """Call it again after loading much data. Unlike a collection, it takes no time."""
        gc.freeze()

    def check(self) -> None:
        if self._monotonic() - self._last >= FULL_COLLECTION_SECONDS:
            gc.collect()
            self._last = self._monotonic()
        else:
            gc.collect(next(self._generations))
