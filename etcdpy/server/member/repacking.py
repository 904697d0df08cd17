"""Moves the stored values together, so that the memory between them can hold values of another size.

The allocators never move an object. If a client deletes 99 of each 100 values of 4 KB, the survivors leave gaps of
400 KB, in which no value of 1 MB fits. Each such change of size would add up to a whole quota to the process. So when
the stores have changed much, and the process is much larger than they explain, each value is replaced by a copy. The
copies fill a few gaps, and the other gaps merge. They are equal to the old values, so no reader notices.

Names and bookkeeping stay where they are, and Python keeps small objects apart from large ones. That is why the limit
in `etcdpy/server/quota.py` is still above the usual need.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext
from itertools import chain
from typing import Final

from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.process.garbage import BYTES_PER_DATA_BYTE, MAX_OLD_OBJECTS
from etcdpy.server.process.system import resident_bytes
from etcdpy.server.quota import BASE_MEMORY_BYTES
from etcdpy.server.v2.store.key_node import Directory, Node
from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.trimming import StartSteps

MIN_CHANGE_BYTES: Final = 16 << 20
WRITE_BYTES: Final = 500
"""The least that a write counts as a change."""
STEP_BYTES: Final = 512 << 10
VISIT_BYTES: Final = 1000
"""A visit takes as long as copying so many bytes."""


class Repacking:
    """Call `tick` at each tick."""

    def __init__(self, state: StateMachine, start_steps: StartSteps) -> None:
        self._state = state
        self._start_steps = start_steps
        self._size, self._writes, self._peak = state.used_bytes(), state.count_writes(), resident_bytes()
        self._changed_bytes = 0
        self._is_running = False

    def tick(self) -> None:
        """Half of the store must have changed, so the work is in proportion to that of the clients. Its size alone
        would miss a client that writes as much as it deletes. So the writes count, too, and the process's growth."""
        size, writes, resident = self._state.used_bytes(), self._state.count_writes(), resident_bytes()
        self._changed_bytes += max(abs(size - self._size), WRITE_BYTES * (writes - self._writes), resident - self._peak)
        self._size, self._writes, self._peak = size, writes, max(self._peak, resident)
        if self._is_running or self._changed_bytes < max(size // 2, MIN_CHANGE_BYTES):
            return
        if resident > BASE_MEMORY_BYTES + BYTES_PER_DATA_BYTE * size:
            self._changed_bytes, self._is_running = 0, True
            self._start_steps(self._steps(), self._ended)

    def _ended(self, failure: Exception | None) -> None:
        self._is_running = False
        if failure is not None:
            raise failure

    def _steps(self) -> Iterator[None]:
        work = 0
        for copied in chain(self._copy_v3(), self._copy_v2()):
            work += VISIT_BYTES + copied
            if work >= STEP_BYTES:
                work = 0
                yield None

    def _copy_v3(self) -> Iterator[int]:
        key = b""
        while found := slices.newest(self._state.v3.store.keys, key, OPEN_END, slices.SLICE_KEYS):
            key = found[-1].key + b"\0"
            for newest in found:
                record: Record | None = newest
                while record is not None:
                    record.value = memoryview(record.value).tobytes()
                    yield len(record.value)
                    record = record.previous

    def _copy_v2(self) -> Iterator[int]:
        store = self._state.v2.store
        root = store.root
        waiting: list[Node] = [root]
        while waiting and store.root is root:  # after a snapshot, the old tree must be freed
            node = waiting.pop()
            if isinstance(node, Directory):
                with self._state.new_containers() if len(node.children) > MAX_OLD_OBJECTS else nullcontext():
                    waiting += node.children.values()
                yield 0
            else:
                node.value = "".join((node.value, ""))  # a slice or `+` would return the same object
                yield len(node.value)
