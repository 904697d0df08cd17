"""The entries of the log, as raft reads them: the newest ones from memory, and older ones from their files.

The log since the last snapshot may be two thirds as large as the state, which has most of its data. So only the
position of each record stays in memory. The files are read at a start, and for a follower that is far behind.

A record replaces the entries from its first index on. For example, the records begin with the entries 5, 9 and 12, and
a new leader replaces entry 10. Then they begin with 5, 9 and 10, and of the second record only entry 9 counts.
"""

from __future__ import annotations

import os
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final

from cluster.storage.disk import Disk, opened
from cluster.storage.wal.record import CorruptLog, decode_save, payload_of
from cluster.storage.wal.segment import SegmentName
from raft.errors import Compacted, Unavailable
from raft.messages import Entry
from raft.storage import limit_bytes

MEMORY_BYTES: Final = 16 << 20
_ENTRY_BYTES: Final = 200  # in memory, besides its data
_EVICTED_PART: Final = 32


class SavedEntries:
    """`term_before` is that of the entry before `first_index`."""

    def __init__(self, disk: Disk, directory: str, after: int, memory_bytes: int = MEMORY_BYTES) -> None:
        self._disk = disk
        self._directory = directory
        self._memory_bytes = memory_bytes
        self.clear(after, 0)

    def clear(self, after: int, term: int) -> None:
        """The log begins again after this entry."""
        self.first_index = after + 1
        self.last_index = after
        self.term_before = term
        # For each record: its first entry that counts, its file, its offset, and the bytes of all records before it.
        self._firsts = array("q")
        self._segments: list[SegmentName] = []
        self._offsets = array("q")
        self._sums = array("q", [0])
        self._sum = 0
        # The first entry of each term, and this term.
        self._term_begins: list[int] = []
        self._terms: list[int] = []
        self._newest: list[Entry] = []
        self._newest_bytes = 0
        self._last_read: tuple[SegmentName, int, list[Entry]] | None = None

    def add(self, entries: Sequence[Entry], segment: SegmentName, offset: int, size: int) -> None:
        """Takes the entries of a record. They are consecutive, and leave no gap after `last_index`."""
        first = entries[0].index
        if first <= self.last_index:
            self._cut(max(first, self.first_index))
        if first < self.first_index:
            entries, first = entries[self.first_index - first :], self.first_index
            if not entries:
                return
        self._firsts.append(first)
        self._segments.append(segment)
        self._offsets.append(offset)
        self._sum += size
        self._sums.append(self._sum)
        for entry in entries:
            if not self._terms or entry.term != self._terms[-1]:
                self._term_begins.append(entry.index)
                self._terms.append(entry.term)
            self._newest.append(entry)
            self._newest_bytes += _ENTRY_BYTES + len(entry.data)
        self.last_index = first + len(entries) - 1
        if self._newest_bytes > self._memory_bytes:
            self._evict()

    def _cut(self, first: int) -> None:
        """Removes the entries from this one on."""
        records, terms = bisect_left(self._firsts, first), bisect_left(self._term_begins, first)
        del self._firsts[records:], self._segments[records:], self._offsets[records:], self._sums[records + 1 :]
        self._sum = self._sums[-1]
        del self._term_begins[terms:], self._terms[terms:]
        while self._newest and self._newest[-1].index >= first:
            self._newest_bytes -= _ENTRY_BYTES + len(self._newest.pop().data)
        self.last_index = first - 1

    def _evict(self) -> None:
        """Takes several entries at once, because all others must move."""
        count, limit = 0, self._memory_bytes - self._memory_bytes // _EVICTED_PART
        while self._newest_bytes > limit:
            self._newest_bytes -= _ENTRY_BYTES + len(self._newest[count].data)
            count += 1
        del self._newest[:count]

    def forget(self, index: int) -> None:
        """The log begins after this entry from now on, so the files before it may be deleted."""
        self.term_before, self.first_index = self.term(index), index + 1
        records = max(bisect_right(self._firsts, index) - 1, 0)
        del self._firsts[:records], self._segments[:records], self._offsets[:records], self._sums[:records]
        terms = max(bisect_right(self._term_begins, index) - 1, 0)
        del self._term_begins[:terms], self._terms[:terms]
        unreadable = max(len(self._newest) - (self.last_index - index), 0)
        self._newest_bytes -= sum([_ENTRY_BYTES + len(entry.data) for entry in self._newest[:unreadable]])
        del self._newest[:unreadable]

    def first_within(self, last: int, max_bytes: int) -> int:
        """The lowest index from which the records up to this entry fit into `max_bytes`."""
        end = bisect_right(self._firsts, last)
        record = bisect_left(self._sums, self._sums[end] - max_bytes, 0, end)
        return max(self._firsts[record], self.first_index) if record < end else last + 1

    def bytes_after(self, index: int) -> int:
        """The size of the records that begin after this entry."""
        return self._sum - self._sums[bisect_right(self._firsts, index)]

    # Reading, as in `raft.storage.Storage`

    def term(self, index: int) -> int:
        if index == self.first_index - 1:
            return self.term_before
        self._check(index)
        if index >= self._term_begins[-1]:
            return self._terms[-1]
        return self._terms[bisect_right(self._term_begins, index) - 1]

    def entries(self, lo: int, hi: int, max_bytes: int) -> Sequence[Entry]:
        """Also raises CorruptLog."""
        self._check(lo)
        self._check(hi - 1)
        in_memory = self.last_index + 1 - len(self._newest)
        if lo >= in_memory:
            return limit_bytes(self._newest[lo - in_memory : hi - in_memory], max_bytes)
        found = self._from_files(lo, min(hi, in_memory), max_bytes)
        if lo + len(found) == in_memory < hi:
            found += self._newest[: hi - in_memory]
        result, kept = limit_bytes(found, max_bytes), self._last_read
        if kept is not None and result and result[-1].index >= kept[2][-1].index:
            self._last_read = None
        return result

    def _check(self, index: int) -> None:
        if index < self.first_index:
            raise Compacted(f"index {index} is before the first entry {self.first_index}")
        if index > self.last_index:
            raise Unavailable(f"index {index} is after the last entry {self.last_index}")

    def _from_files(self, lo: int, hi: int, max_bytes: int) -> list[Entry]:
        """Reads at least one record, and more while they fit into `max_bytes`."""
        first, end = bisect_right(self._firsts, lo) - 1, bisect_left(self._firsts, hi)
        end = max(bisect_right(self._sums, self._sums[first] + max_bytes, first, end + 1) - 1, first + 1)
        found: list[Entry] = []
        record = first
        while record < end:
            segment = self._segments[record]
            path = os.path.join(self._directory, str(segment))
            try:
                with opened(self._disk, path) as handle:
                    while record < end and self._segments[record] == segment:
                        entries = self._read(handle, record)
                        ends = min(self._firsts[record + 1], hi) if record + 1 < len(self._firsts) else hi
                        found += entries[lo + len(found) - entries[0].index : ends - entries[0].index]
                        record += 1
            except OSError as error:
                raise CorruptLog(path, 0, f"cannot be read: {error.strerror}") from error
            except ValueError as damage:
                raise CorruptLog(path, self._offsets[record], str(damage)) from damage
        return found

    def _read(self, handle: int, record: int) -> list[Entry]:
        """Keeps the last record until its end is handed out, because a large one is asked for in several parts."""
        segment, offset, last = self._segments[record], self._offsets[record], self._last_read
        if last is not None and last[1] == offset and last[0] == segment:
            return last[2]
        data = self._disk.pread(handle, self._sums[record + 1] - self._sums[record], offset)
        entries = decode_save(payload_of(data, segment.sequence, offset)).entries
        self._last_read = segment, offset, entries
        return entries
