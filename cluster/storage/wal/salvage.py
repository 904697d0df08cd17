"""Reads the entries after a snapshot from a log that may be damaged. Changes no file.

Each record has its own checksum, so reading goes on after damage. But the lost records may have added or replaced
entries. So later entries count only if they provably continue those before: the entry before them is committed, or has
their term (Raft's Log Matching Property). The others only tell how much is missing.
"""

from __future__ import annotations

import io
import os
from collections.abc import Iterator
from functools import partial
from typing import Final

from cluster.storage.disk import SECTOR_BYTES, Disk, opened
from cluster.storage.failures import DataCorrupt
from cluster.storage.wal.entries import SavedEntries
from cluster.storage.wal.record import CorruptLog, Mark, Record, Save, decode_save, find_record
from cluster.storage.wal.repair import Segment, checked_head
from cluster.storage.wal.segment import SegmentName, first_needed
from raft.messages import Entry, Snapshot

_READ_BYTES: Final = 256 << 10


class ForeignLog(DataCorrupt):
    """The log and the snapshot belong to different clusters."""


def readable_segments(disk: Disk, directory: str) -> list[SegmentName]:
    """Ignores invalid names. Raises OSError."""
    names = disk.listdir(directory) if disk.exists(directory) else []
    return [name for name in map(SegmentName.parse, names) if name is not None]


class SalvagedLog:
    """`entries` are usable up to `last_index`. The member had entries up to `written_index`, and maybe more unless
    `is_end_known`. `torn` is an incomplete last write, which is no `damage`."""

    def __init__(self, disk: Disk, directory: str, snapshot: Snapshot, cluster_id: int) -> None:
        """Raises ForeignLog and OSError."""
        self.entries = SavedEntries(disk, directory, snapshot.index)
        self.entries.term_before = snapshot.term
        self.last_index = self.written_index = self._committed = snapshot.index
        self.is_end_known = True
        self.damage: list[CorruptLog] = []
        self.torn: CorruptLog | None = None
        self._snapshot = snapshot
        self._cluster_id = cluster_id
        self._highest = 0  # of the indexes in the log, also before the snapshot
        self._has_gap = False  # between `last_index` and the present record
        self._is_replaced = False  # the snapshot came from a leader, and contradicts the entries so far
        self._read(disk, directory)

    # Files

    def _read(self, disk: Disk, directory: str) -> None:
        names = readable_segments(disk, directory)
        if not names:
            self._lose(CorruptLog(directory, 0, "the directory has no log files"))
        sequence = chain = None
        for name in names[first_needed(names, self._snapshot.index) :]:
            path = os.path.join(directory, str(name))
            if sequence is not None and name.sequence != sequence + 1:
                self._lose(CorruptLog(path, 0, f"the log file before it, {sequence + 1:016x}, is missing"))
            self.written_index = max(self.written_index, name.index - 1)
            self._highest = max(self._highest, name.index - 1)
            data = _readable_bytes(disk, path)
            segment = Segment(path, partial(_part_of, data), len(data), name, may_be_torn=name is names[-1])
            self._read_segment(segment, data, chain)
            sequence, chain = name.sequence, segment.chain
        if self._highest < self._snapshot.index and self.is_end_known:
            reason = f"the log ends at entry {self._highest}, before the snapshot at {self._snapshot.index}"
            self._lose(CorruptLog(segment.path, segment.offset, reason))
        if self.written_index > self.last_index and not self.damage:
            self.damage.append(CorruptLog(directory, 0, f"entry {self.last_index + 1} is missing"))

    def _read_segment(self, segment: Segment, data: bytes, chain: int | None) -> None:
        for record in self._records(segment, data):
            try:
                if segment.offset:
                    self._take(decode_save(record.payload), segment, record.end - segment.offset)
                    continue
                head = checked_head(record, segment)
            except ValueError as error:
                self._lose(CorruptLog(segment.path, segment.offset, str(error)))
                continue
            if head.cluster_id != self._cluster_id:
                reason = f"this is a log of cluster {head.cluster_id:x}, but the snapshot is of {self._cluster_id:x}"
                raise ForeignLog(segment.path, 0, reason)
            if chain not in (None, head.chain) and self.is_end_known:
                self._lose(CorruptLog(segment.path, 0, "the end of the file before it is missing"))
            self._commit(head.hard_state.commit)
        if segment.torn is not None:
            self.torn = CorruptLog(segment.path, segment.offset, segment.torn)

    def _records(self, segment: Segment, data: bytes) -> Iterator[Record]:
        """All valid ones. `segment.offset` is that of the present record."""
        while True:
            try:
                yield from segment
            except CorruptLog as damage:
                found = find_record(data, segment.offset, segment.name.sequence)
                is_only_head = found is not None and (segment.offset, found[0]) == (0, SECTOR_BYTES)
                self._lose(damage, has_entries=not is_only_head)
            else:
                if not segment.offset:
                    self._lose(CorruptLog(segment.path, 0, "the file has no records"))
                return
            if found is None:
                return
            segment.offset, record = found
            yield record
            segment.offset, segment.chain = record.end, record.chain

    def _lose(self, damage: CorruptLog, *, has_entries: bool = True) -> None:
        self.damage.append(damage.with_traceback(None))
        self._has_gap = True
        self.is_end_known &= not has_entries

    # Entries

    def _take(self, save: Save, segment: Segment, size: int) -> None:
        commit = save.hard_state.commit if save.hard_state else 0
        settled = max(commit, save.mark.index if save.mark else 0)
        self._highest = max(self._highest, settled, save.entries[-1].index if save.entries else 0)
        if settled >= self._snapshot.index:
            self._is_replaced = False
        if save.mark is not None:
            self._take_mark(save.mark)
        if save.entries and not self._contradict_snapshot(save.entries):
            first, last = save.entries[0], save.entries[-1]
            self.written_index, self.is_end_known = max(last.index, self._snapshot.index), True
            self._has_gap = not self._continues(first)
            if self._has_gap:
                self.last_index = min(self.last_index, first.index - 1)
            else:
                self.entries.add(save.entries, segment.name, segment.offset, size)
                self.last_index = self.entries.last_index
                self._committed = min(self._committed, self.last_index)
        self._commit(commit)

    def _contradict_snapshot(self, entries: list[Entry]) -> bool:
        place = self._snapshot.index - entries[0].index
        if place >= 0:
            self._is_replaced = place < len(entries) and entries[place].term != self._snapshot.term
            self.last_index = self.written_index = self._committed = self._snapshot.index
        return self._is_replaced or (place < 0 and entries[0].term < self._snapshot.term)

    def _continues(self, first: Entry) -> bool:
        before = first.index - 1
        if before > self.last_index:
            return False
        return not self._has_gap or before <= self._committed or self.entries.term(before) == first.term

    def _take_mark(self, mark: Mark) -> None:
        if mark.index < self._snapshot.index:
            return
        if mark.index <= self.last_index and self.entries.term(mark.index) == mark.term:
            self._committed = max(self._committed, mark.index)
        else:
            self._has_gap = True
            if mark.index <= self.last_index:
                self.last_index = self._committed
        if mark.installed:
            self.last_index, self.written_index = min(self.last_index, mark.index), mark.index
        self.written_index = max(self.written_index, mark.index)

    def _commit(self, index: int) -> None:
        self.written_index = max(self.written_index, index)
        if not self._has_gap:
            self._committed = max(self._committed, min(index, self.last_index))


def _part_of(data: bytes, size: int, offset: int) -> bytes:
    return data[offset : offset + size]  # the whole is no copy


def _readable_bytes(disk: Disk, path: str) -> bytes:
    data = io.BytesIO()
    with opened(disk, path) as handle:
        size = disk.size(handle)
        for offset in range(0, size, _READ_BYTES):
            data.write(_read(disk, handle, min(_READ_BYTES, size - offset), offset))
    return data.getvalue()


def _read(disk: Disk, handle: int, size: int, offset: int) -> bytes:
    """A sector that the disk can't read becomes damage. Zeros would look like the end of the log."""
    try:
        return disk.pread(handle, size, offset)
    except OSError:
        if size <= SECTOR_BYTES:
            return b"\xff" * size
    return b"".join(_read(disk, handle, SECTOR_BYTES, start) for start in range(offset, offset + size, SECTOR_BYTES))
