"""One record for each key, and the order of the keys.

A dict finds the record of a key. The keys are also in sorted blocks, so a new key moves only the keys of its block.
`sortedcontainers` works in the same way, but it can't be compiled, and each put would run in the interpreter.
"""

from __future__ import annotations

import sys
from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator
from typing import Final

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store.record import Record

BLOCK_KEYS: Final = 1000

_SPARSE_BYTES: Final = 300
"""A dict with so many bytes for each key has lost most of its keys."""

_FEW_KEYS: Final = 32
"""So few keys are inserted into a block, or removed from it, one by one. For more, the block is built again."""


class SortedRecords:
    """A range begins at `key`, and ends before `end`, which may be OPEN_END."""

    def __init__(self, is_sorted: bool = True, block_keys: int = BLOCK_KEYS) -> None:
        """Without `is_sorted`, changes are faster, and ranges work only after `sort`."""
        self._is_sorted = is_sorted
        self._block_keys = block_keys
        self._records: dict[bytes, Record] = {}
        self._blocks: list[list[bytes]] = [[]]
        self._bounds: list[bytes] = []  # for each block but the last: the largest key that belongs into it

    def __len__(self) -> int:
        return len(self._records)

    def __getitem__(self, key: bytes) -> Record:
        return self._records[key]

    def get(self, key: bytes) -> Record | None:
        return self._records.get(key)

    def values(self) -> Iterable[Record]:
        """In any order."""
        return self._records.values()

    def put(self, record: Record) -> None:
        before = len(self._records)
        self._records[record.key] = record
        if len(self._records) == before or not self._is_sorted:
            return
        number, size = bisect_left(self._bounds, record.key), self._block_keys
        block = self._blocks[number]
        insort(block, record.key)
        if len(block) == 2 * size:
            self._blocks[number : number + 1] = [block[:size], block[size:]]
            self._bounds.insert(number, block[size - 1])

    def replace_with_key(self, record: Record) -> None:
        """Like `put` for an existing key, but it also drops the old object of the key. At the last key of a block, it
        replaces the block's list and its bound, which may be a deleted key."""
        key = record.key
        del self._records[key]
        self._records[key] = record
        number, place = self._place(key)
        block = self._blocks[number]
        block[place] = key
        if place == len(block) - 1 and number < len(self._bounds):
            self._blocks[number], self._bounds[number] = block.copy(), key

    def shrink(self) -> None:
        """A dict keeps its size after deletions. This refills it in place, so it stays hidden from the garbage
        collector. That is quicker than its last growth was."""
        if sys.getsizeof(self._records) > _SPARSE_BYTES * len(self._records):
            records = dict(self._records)
            self._records.clear()
            self._records.update(records)

    def remove(self, key: bytes) -> None:
        del self._records[key]
        if not self._is_sorted:
            return
        number, place = self._place(key)
        del self._blocks[number][place]
        self._drop_if_empty(number)

    def add_all(self, records: list[Record]) -> None:
        """Like `put` for many records of new keys, which are in order."""
        keys, size = [record.key for record in records], self._block_keys
        for number, first, last in self._by_block(keys):
            if last - first <= _FEW_KEYS:
                for record in records[first:last]:
                    self.put(record)
                continue
            for record in records[first:last]:
                self._records[record.key] = record
            joined = sorted(self._blocks[number] + keys[first:last])
            blocks = [joined[begin : begin + size] for begin in range(0, len(joined), size)]
            self._blocks[number : number + 1] = blocks
            self._bounds[number:number] = [block[-1] for block in blocks[:-1]]

    def remove_all(self, keys: list[bytes]) -> None:
        """Like `remove` for many keys, which are in order."""
        records = self._records
        for number, first, last in self._by_block(keys):
            if last - first <= _FEW_KEYS:
                for key in keys[first:last]:
                    self.remove(key)
                continue
            for key in keys[first:last]:
                del records[key]
            block = self._blocks[number]
            self._blocks[number] = [key for key in block if key in records] if last - first < len(block) else []
            self._drop_if_empty(number)

    def sort(self) -> None:
        keys, size = sorted(self._records), self._block_keys
        self._blocks = [keys[first : first + size] for first in range(0, len(keys) + 1, size)]
        self._bounds = [block[-1] for block in self._blocks[:-1]]
        self._is_sorted = True

    def between(self, key: bytes, end: bytes) -> Iterator[Record]:
        """The records of a range, in the order of their keys. Nothing may change meanwhile."""
        for block, first, last in self._pieces(key, end):
            for place in range(first, last):
                yield self._records[block[place]]

    def first(self, key: bytes, end: bytes, limit: int) -> list[Record]:
        """The first records of a range, in the order of their keys."""
        records = self._records
        found: list[Record] = []
        for block, first, last in self._pieces(key, end):
            found += [records[one] for one in block[first : min(last, first + limit - len(found))]]
            if len(found) == limit:
                break
        return found

    def count(self, key: bytes, end: bytes) -> int:
        first_block, first = self._place(key)
        last_block, last = self._end_place(key, end)
        return sum(map(len, self._blocks[first_block:last_block])) - first + last

    def _pieces(self, key: bytes, end: bytes) -> Iterator[tuple[list[bytes], int, int]]:
        """Each block of a range, with the places where the range begins and ends in it."""
        first_block, first = self._place(key)
        last_block, last = self._end_place(key, end)
        for number in range(first_block, last_block + 1):
            block = self._blocks[number]
            yield block, first if number == first_block else 0, last if number == last_block else len(block)

    def _end_place(self, key: bytes, end: bytes) -> tuple[int, int]:
        return (len(self._bounds), len(self._blocks[-1])) if end == OPEN_END else self._place(max(key, end))

    def _by_block(self, keys: list[bytes]) -> Iterator[tuple[int, int, int]]:
        """The number of each block that some of the sorted keys belong into, and where these begin and end. The last
        block comes first, so the caller may split or drop each block."""
        last = len(keys)
        while last:
            number = bisect_left(self._bounds, keys[last - 1])
            first = bisect_right(keys, self._bounds[number - 1], 0, last) if number else 0
            yield number, first, last
            last = first

    def _drop_if_empty(self, number: int) -> None:
        if not self._blocks[number] and number < len(self._bounds):
            del self._blocks[number]
            del self._bounds[number]

    def _place(self, key: bytes) -> tuple[int, int]:
        """The number of the key's block, and its place there."""
        number = bisect_left(self._bounds, key)
        return number, bisect_left(self._blocks[number], key)
