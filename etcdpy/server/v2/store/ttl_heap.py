"""The deadlines of all nodes with a TTL, in binary heaps with lazy deletion.

An entry is `(deadline_ns, created_index, path)`. Nodes expire in the order of their entries, so all members use the
same order. An entry is live while the node at its path still has this deadline and created index. When a node changes,
its old entry stays in the heap, and is removed when it reaches the top.

If a key often gets a new, long TTL, many old entries can accumulate below the top. So when there may be more old than
live entries, a new heap begins. Each push then moves a few live entries from the old heap to the new one, so no single
push takes long.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from heapq import heapify, heappop, heappush
from typing import Final, TypeAlias

Deadline: TypeAlias = tuple[int, int, str]

_MIN_LIMIT: Final = 1024
_SIFTED_PER_PUSH: Final = 4
LAST_NS: Final = 2**63 - 1


class TtlHeap:
    def __init__(self, is_live: Callable[[Deadline], bool]) -> None:
        self._is_live = is_live
        self._young: list[Deadline] = []
        self._old: list[Deadline] = []
        self._limit = _MIN_LIMIT

    def __len__(self) -> int:
        """The number of entries, including old ones."""
        return len(self._young) + len(self._old)

    def push(self, deadline: Deadline) -> None:
        heappush(self._young, deadline)
        if self._old:
            self._sift()
        elif len(self._young) >= self._limit:
            self._old, self._young = self._young, []

    def first(self, until_ns: int = LAST_NS) -> Deadline | None:
        """The earliest live deadline up to `until_ns`, or None. It stays in the heap until its node is deleted."""
        tops = (self._first_of(self._young, until_ns), self._first_of(self._old, until_ns))
        return min((top for top in tops if top is not None), default=None)

    def live(self) -> list[Deadline]:
        """All live deadlines, in their order and without duplicates."""
        return sorted({deadline for heap in (self._young, self._old) for deadline in heap if self._is_live(deadline)})

    def load(self, deadlines: Iterable[Deadline]) -> None:
        """Replaces all entries."""
        self._old = []
        self._young = list(deadlines)
        heapify(self._young)
        self._set_limit()

    def repack(self, copy: Callable[[Deadline], Deadline]) -> Iterator[int]:
        """Begins a new heap with copies of the live entries. Yields the bytes that each step has copied."""
        while self._old:
            self._sift()
            yield 0
        self._old, self._young = self._young, self._old
        while self._old:
            deadline = self._old.pop()
            if self._is_live(deadline):
                heappush(self._young, copy(deadline))
            yield len(deadline[2])
        self._set_limit()

    def _sift(self) -> None:
        for _ in range(min(_SIFTED_PER_PUSH, len(self._old))):
            deadline = self._old.pop()  # removing the last element keeps the heap valid
            if self._is_live(deadline):
                heappush(self._young, deadline)
        if not self._old:
            self._set_limit()

    def _set_limit(self) -> None:
        self._limit = max(_MIN_LIMIT, 2 * len(self._young))

    def _first_of(self, heap: list[Deadline], until_ns: int) -> Deadline | None:
        while heap and heap[0][0] <= until_ns:
            if self._is_live(heap[0]):
                return heap[0]
            heappop(heap)
        return None
