"""Moves the stored objects together, so that the memory between them can hold objects of another size.

The allocators never move an object. If a client deletes 99 of each 100 values of 4 KB, the survivors leave gaps of
400 KB, in which no value of 1 MB fits. Each such change of size would add up to a whole quota to the process. So when
the stores have changed much, and the process is much larger than they explain, each entry is replaced by a copy. The
copies fill a few gaps, and the other gaps merge. They are equal to the old objects, so no reader notices.

Any object that stays pins the memory around it. So the whole entry moves: name, value, numbers, record or node, lease
and deadline. Each store's `repack.py` does that.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Final

from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.process.garbage import BYTES_PER_DATA_BYTE
from etcdpy.server.process.system import resident_bytes
from etcdpy.server.quota import BASE_MEMORY_BYTES
from etcdpy.server.v2.store.repack import TreeRepack
from etcdpy.server.v3.store.repack import repack
from etcdpy.server.v3.trimming import StartSteps

MIN_CHANGE_BYTES: Final = 16 << 20
WRITE_BYTES: Final = 500
"""The least that a write counts as a change."""
NEAR_LIMIT_FACTOR: Final = 2
"""Times the largest size that the stores have had."""
STEP_BYTES: Final = 512 << 10
VISIT_BYTES: Final = 2500
"""A visit takes as long as copying so many bytes."""


class Repacking:
    """Call `tick` at each tick."""

    def __init__(self, state: StateMachine, start_steps: StartSteps) -> None:
        self._state = state
        self._start_steps = start_steps
        self._size, self._writes, self._peak = state.used_bytes(), state.count_writes(), resident_bytes()
        self._largest_size = self._changed_bytes = self._copies = 0
        self._size_at_last_run = self._resident_at_last_run = 0
        self._is_running = False

    def count_writes_and_copies(self) -> int:
        """To the garbage collector, a copy is as new as a key that was just written."""
        return self._state.count_writes() + self._copies

    def tick(self) -> None:
        """Half of the store must have changed, so the work is in proportion to that of the clients. Its size alone
        would miss a client that writes as much as it deletes. So the writes count, too, and the process's growth."""
        size, writes, resident = self._state.used_bytes(), self._state.count_writes(), resident_bytes()
        self._changed_bytes += max(abs(size - self._size), WRITE_BYTES * (writes - self._writes), resident - self._peak)
        self._size, self._writes, self._peak = size, writes, max(self._peak, resident)
        self._largest_size = max(self._largest_size, size)
        if self._is_running or self._changed_bytes < max(size // 2, MIN_CHANGE_BYTES):
            return
        if resident > BASE_MEMORY_BYTES + BYTES_PER_DATA_BYTE * size and self._may_help(size, resident):
            self._size_at_last_run, self._resident_at_last_run = size, resident
            self._changed_bytes, self._is_running = 0, True
            self._start_steps(self._steps(), self._ended)

    def _may_help(self, size: int, resident: int) -> bool:
        """A process keeps the memory that a run has freed. If that is enough for steady writes, another run would only
        slow requests."""
        return (
            resident > self._resident_at_last_run + MIN_CHANGE_BYTES
            or resident > BASE_MEMORY_BYTES + NEAR_LIMIT_FACTOR * self._largest_size
            or abs(size - self._size_at_last_run) > size // 4
        )

    def _ended(self, failure: Exception | None) -> None:
        self._is_running = False
        if failure is not None:
            raise failure

    def _steps(self) -> Iterator[None]:
        state, work = self._state, 0
        tree = TreeRepack(state.v2.store, self._largest_size // 4, state.new_containers)
        for copied in chain(repack(state.v3.store, state.new_containers), tree.steps()):
            self._copies += 1
            work += VISIT_BYTES + copied
            if work >= STEP_BYTES:
                work = 0
                yield None
