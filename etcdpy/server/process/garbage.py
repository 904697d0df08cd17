"""Keeps Python's garbage collector away from the store, and runs it as a safety net when the process grows.

The rule is that whatever ends is freed by reference counting (see DESIGN.md), so the collector should find nothing. But
a full collection takes 0.1 s for the program's own objects alone, and more for each key, and Python would run one
whenever their number has grown by a quarter. So only young objects are collected regularly, some 10,000 at a time in
about 2 ms. What exists at the start is frozen (`gc.freeze`): no collection visits it, and reference counting still
frees it. So are the keys of a large store: whenever its writes have left `MAX_OLD_OBJECTS`, and after it has loaded a
snapshot. Python can only freeze all objects at once, so a connection that is open then is never collected either.

A cycle that breaks the rule, in our code or in a library, then stays in memory. It may be three objects that keep a
megabyte in OpenSSL, so the safety net watches the bytes of the whole process. For example, a member starts with 100 MB,
and reaches 125 MB although neither its store nor what it holds for its clients has grown:

1. It returns free memory to the kernel, which is quick.
2. If it is too large five seconds later, it does that again. If that is not enough, it collects all objects that are
   not frozen.
3. If that finds no garbage, the memory is in use. The next limit is a quarter higher, so such pauses stay rare.
"""

from __future__ import annotations

import gc
import itertools
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from etcdpy.base.moved import logger_name
from etcdpy.server.process.free_memory import FreeMemory, trim
from etcdpy.server.process.system import resident_bytes

log = logging.getLogger(logger_name(__name__))

MAX_OLD_OBJECTS: Final = 30_000
OBJECT_BYTES: Final = 170
"""The least that a key or a version adds to the size of the stores."""
NEW_OBJECTS: Final = 10_000
"""After the stores may have made so many, the objects are counted."""
BYTES_PER_DATA_BYTE: Final = 1.5
"""The memory that the stores usually need at most."""
MIN_GROWTH_BYTES: Final = 16 << 20
PATIENCE_SECONDS: Final = 5.0
"""Memory that large requests need for a shorter time causes no full collection."""
REST_FACTOR: Final = 200
"""After a pause, the safety net rests for this many times as long."""
MUCH_GARBAGE: Final = 1000
"""In objects. Less doesn't explain the growth, unless the process shrinks by freeing it."""

_YOUNG, _MIDDLE, _NEVER = 1_000, 10, 1 << 30


class GarbageCollection:
    """Call `check` regularly. `monotonic` is in seconds. `data_bytes` is the size of the stores. `client_bytes` is
    the memory that is kept for clients: their connections and calls, and past events. `writes` counts those to the
    stores."""

    def __init__(
        self,
        monotonic: Callable[[], float],
        data_bytes: Callable[[], int] = int,
        client_bytes: Callable[[], int] = int,
        writes: Callable[[], int] = int,
    ) -> None:
        """Excludes all current objects from collections, because the loaded data stays in memory. Then enables the
        collector, which is off during the start."""
        self._monotonic, self._data_bytes, self._client_bytes = monotonic, data_bytes, client_bytes
        self._generations = itertools.cycle((0, 0, 0, 0, 1))
        self._most_data_bytes = self._usual_client_bytes = 0
        self._limit = 0.0  # for the bytes that the data doesn't explain
        self._rests_until = 0.0
        self._free_memory = FreeMemory(monotonic)
        self._has_tried_quickly = False
        self._has_frozen_later = False
        self._writes = writes
        self._last_writes, self._last_data_bytes, self._new_objects = writes(), data_bytes(), 0
        if not self._may_have_many_keys():
            gc.collect()
        gc.freeze()
        self._accept_present_size()
        gc.set_threshold(_YOUNG, _MIDDLE, _NEVER)
        gc.enable()

    def exclude_present_objects(self) -> None:
        """Call it after loading much data. Unlike a collection, it takes no time."""
        self._freeze()
        self._accept_present_size()

    def collect_old_objects(self) -> None:
        """A process whose libraries leave cycles calls it regularly. It stays quick, because many survivors are
        frozen."""
        gc.collect()
        if _count_objects() > MAX_OLD_OBJECTS:
            self._freeze()

    @contextmanager
    def excluding_large_store(self) -> Iterator[None]:
        """For code that makes new containers for all keys. No later collection visits them."""
        if self._may_have_many_keys():
            _collect_before_freeze(_count_objects())
        yield
        if self._may_have_many_keys():
            gc.freeze()

    def check(self) -> None:
        self._exclude_new_keys()
        self._collect_young_objects()
        self._most_data_bytes = max(self._most_data_bytes, self._data_bytes())
        self._free_memory.check(self._unexplained_bytes, self._most_data_bytes)
        begun = self._monotonic()
        if begun < self._rests_until:
            return
        if not self._is_too_large():
            self._has_tried_quickly = False
            return
        trim()
        if self._has_tried_quickly and self._is_too_large():
            self._collect_all()
        self._has_tried_quickly = not self._has_tried_quickly
        now = self._monotonic()
        self._rests_until = now + max(PATIENCE_SECONDS, REST_FACTOR * (now - begun))

    def _may_have_many_keys(self) -> bool:
        return self._data_bytes() > OBJECT_BYTES * MAX_OLD_OBJECTS

    def _exclude_new_keys(self) -> None:
        """The writes alone would miss the tombstones of a large deletion, and the size alone the overwritten keys."""
        writes, size = self._writes(), self._data_bytes()
        self._new_objects += max(writes - self._last_writes, (size - self._last_data_bytes) // OBJECT_BYTES, 0)
        self._last_writes, self._last_data_bytes = writes, size
        if self._new_objects < NEW_OBJECTS:
            return
        self._new_objects, objects = 0, _count_objects()
        if objects > MAX_OLD_OBJECTS:
            _collect_before_freeze(objects)
            gc.freeze()

    def _freeze(self) -> None:
        """Open connections are among these objects, and may become garbage. Only `_collect_all` finds that."""
        gc.freeze()
        self._has_frozen_later = True

    def _accept_present_size(self) -> None:
        self._most_data_bytes, self._usual_client_bytes = self._data_bytes(), self._client_bytes()
        self._limit = self._unexplained_bytes() + max(MIN_GROWTH_BYTES, resident_bytes() / 4)

    def _is_too_large(self) -> bool:
        """A rush of clients is the worst moment for a pause, and leaves nothing to collect."""
        return self._unexplained_bytes() > self._limit + max(0, self._client_bytes() - self._usual_client_bytes)

    def _collect_young_objects(self) -> None:
        """Python does so only when the number of objects has grown. While keys are overwritten, it doesn't grow, and
        the whole store would become young."""
        gc.collect(next(self._generations))

    def _collect_all(self) -> None:
        before, begun = resident_bytes(), self._monotonic()
        if self._has_frozen_later:
            gc.unfreeze()
        found = _collect()
        if self._has_frozen_later:
            gc.freeze()
        fields = {"garbage_objects": found, "bytes_before": before, "bytes_after": resident_bytes()}
        fields["milliseconds"] = round(1000 * (self._monotonic() - begun))
        log.info("memory has grown more than the data: ran a full garbage collection", extra={"fields": fields})
        if found < MUCH_GARBAGE and before - resident_bytes() < MIN_GROWTH_BYTES / 2:
            self._accept_present_size()
        else:  # what the allocators have not returned, they use again before the process grows
            self._limit = max(self._limit, self._unexplained_bytes())

    def _unexplained_bytes(self) -> float:
        """The memory of deleted keys lies between that of the others, so the process keeps it. That is no growth, and
        a full collection after each large compaction would stop all members at once."""
        return resident_bytes() - BYTES_PER_DATA_BYTE * self._most_data_bytes


def _count_objects() -> int:
    """Those that are not frozen, of any age: since Python 3.12, no collection begins in compiled code, so all that a
    large command makes is still young.

    No bytecode may run while the list exists, because another thread could then run, too. If the list has a tuple
    which that thread is still building, `tuple()` raises SystemError there."""
    return next(map(len, map(gc.get_objects, [None])))


def _collect_before_freeze(objects: int) -> None:
    """Frozen garbage would stay for good. Only a collection that is quick may prevent that."""
    if objects < 2 * MAX_OLD_OBJECTS:
        gc.collect()


def _collect() -> int:
    """Returns the number of garbage objects."""
    if found := gc.collect():
        trim()
    return found
