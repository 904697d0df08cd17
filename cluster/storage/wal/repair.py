"""Reads the log at the start of a member, and distinguishes a torn write from damage.

If the power fails during a write, some of its sectors are missing. Such a *torn* write can only be the last one, and
the member never acknowledged it. So it is removed, and a copy is kept. All other errors are damage. The member then
does not start, because it has acknowledged the entries after the damage (FAST'18, "Protocol-Aware Recovery").
`wal.record` explains how the two cases are distinguished.
"""

from __future__ import annotations

import contextlib
import itertools
import os
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, NamedTuple

from cluster.storage.disk import Disk, opened, syncing, writing
from cluster.storage.failures import DiskFull
from cluster.storage.wal.entries import MEMORY_BYTES, SavedEntries
from cluster.storage.wal.record import (
    HEADER_BYTES,
    BadRecord,
    CorruptLog,
    Head,
    Kind,
    Mark,
    Record,
    Save,
    decode_head,
    decode_save,
    find_barrier,
    read_record,
    stated_bytes,
)
from cluster.storage.wal.segment import SUFFIX, SegmentName, first_needed, room_beyond
from raft.messages import Entry, HardState

_SMALL_RECORD_BYTES: Final = 16 << 10
_READ_BYTES: Final = 4 * _SMALL_RECORD_BYTES
"""Small records are read together. Each other one is read alone, with the next header."""


class Metadata(NamedTuple):
    """The ids of the log's owner."""

    cluster_id: int
    member_id: int


class ReplayedLog(NamedTuple):
    """The content of the log. `marks` has all marks, with the oldest first."""

    metadata: Metadata
    hard_state: HardState
    entries: SavedEntries
    marks: tuple[Mark, ...]


class Tail(NamedTuple):
    """The end of the log. `torn` describes a torn write after it, if there is one. Records between `synced_end` and
    `offset` may not have been synced."""

    segments: list[SegmentName]
    offset: int
    chain: int
    torn: str | None
    synced_end: int = 0


def list_segments(disk: Disk, directory: str) -> list[SegmentName]:
    """The files of the log, in order. Raises CorruptLog if a name is invalid."""
    segments: list[SegmentName] = []
    for text in disk.listdir(directory):
        if not text.endswith(SUFFIX):
            continue
        name = SegmentName.parse(text)
        if name is None:
            raise CorruptLog(os.path.join(directory, text), 0, "invalid name for a log file")
        segments.append(name)
    return segments


def _refuse_gaps(directory: str, segments: list[SegmentName]) -> None:
    for before, after in itertools.pairwise(segments):
        if after.sequence != before.sequence + 1:
            missing = f"the log file before it, {before.sequence + 1:016x}, is missing"
            raise CorruptLog(os.path.join(directory, str(after)), 0, missing)


def read_log(disk: Disk, directory: str, after: int, memory_bytes: int = MEMORY_BYTES) -> tuple[ReplayedLog, Tail]:
    """Reads the log without changing it. Returns only entries after index `after`, and skips the files that
    `WAL.release` would remove for it. Raises CorruptLog."""
    segments = list_segments(disk, directory)
    if not segments:
        raise CorruptLog(directory, 0, "the directory has no log files")
    first = first_needed(segments, after)
    _refuse_gaps(directory, segments[first:])
    replay = _Replay(SavedEntries(disk, directory, after, memory_bytes))
    last: Segment | None = None
    for name in segments[first:]:
        path = os.path.join(directory, str(name))
        try:
            with opened(disk, path) as handle:
                read = partial(disk.pread, handle)
                segment = Segment(path, read, disk.size(handle), name, may_be_torn=name is segments[-1])
                _replay_segment(segment, replay, last)
        except OSError as error:
            raise _unreadable(path, error) from error
        last = segment
    replay.check_commit(segment)
    return replay.result(), Tail(segments, segment.offset, segment.chain, segment.torn, segment.synced_end)


def _unreadable(path: str, error: OSError) -> CorruptLog:
    return CorruptLog(path, 0, f"cannot be read: {error.strerror}")


def _replay_segment(segment: Segment, replay: _Replay, before: Segment | None) -> None:
    for record in segment:
        try:
            if segment.offset == 0:
                head = checked_head(record, segment)
                if before is not None and head.chain != before.chain:
                    raise CorruptLog(before.path, before.offset, "the end of the file is missing")
                replay.begin(head)
            else:
                replay.add(decode_save(record.payload), segment.name, segment.offset, record.end - segment.offset)
        except CorruptLog:
            raise
        except ValueError as error:
            raise CorruptLog(segment.path, segment.offset, str(error)) from error
    if segment.offset == 0:
        raise CorruptLog(segment.path, 0, "the file has no records")


def checked_head(record: Record, segment: Segment) -> Head:
    if record.kind != Kind.HEAD:
        raise ValueError("the first record is not a head")
    head = decode_head(record.payload)
    if (head.sequence, head.index) != segment.name:
        raise ValueError(f"the file was renamed, it is {SegmentName(head.sequence, head.index)}")
    return head


class Segment:
    """Iterates over the records of a segment. `offset` and `chain` belong to the position before the current record,
    and at the end to the end of the records. All records before `synced_end` were synced.

    `read(size, offset)` returns bytes of the file. Each record is checked where it was read, while it is in the CPU's
    cache. Only an invalid record needs the whole file in memory. It then stays there, because a salvage goes on, and
    may find thousands more."""

    def __init__(
        self, path: str, read: Callable[[int, int], bytes], size: int, name: SegmentName, *, may_be_torn: bool
    ) -> None:
        self.path = path
        self.name = name
        self.offset = 0
        self.chain = 0
        self.synced_end = 0
        self.torn: str | None = None
        self._read = read
        self._size = size
        self._may_be_torn = may_be_torn
        self._data = b""  # the file from `_start` on
        self._view = memoryview(self._data)
        self._start = 0

    def __iter__(self) -> Iterator[Record]:
        while (record := self._next()) is not None:
            yield record
            if record.barrier:
                self.synced_end = self.offset
            self.offset, self.chain = record.end, record.chain

    def _next(self) -> Record | None:
        self._load(self.offset, HEADER_BYTES)
        self._load(self.offset, stated_bytes(self._view, self.offset - self._start))
        try:
            record = read_record(self._view, self.offset, self.name.sequence, self.chain, self._start)
        except BadRecord as bad:
            self._classify(str(bad), torn=bad.torn)
            return None
        if record is None:
            self._load(self.offset, self._size - self.offset)
            zeros = bytes(max(0, self._start + len(self._data) - self.offset))
            if not self._data.endswith(zeros):  # `rstrip` would take much longer for the megabytes of space
                self._classify("data without a record header", torn=True)
            self._check_length()
        return record

    def _load(self, offset: int, size: int) -> None:
        """Afterwards, `_data` has so many bytes from `offset` on, unless the file ends before."""
        if offset < self._start or min(offset + size, self._size) > self._start + len(self._data):
            wanted = _READ_BYTES if size < _SMALL_RECORD_BYTES else size + HEADER_BYTES
            self._data, self._start = self._read(wanted, offset), offset
            self._view = memoryview(self._data)

    def _check_length(self) -> None:
        """Only the last segment has space after its records. For the others, the next head proves that they are
        complete."""
        if self._may_be_torn and self.offset and self._size < room_beyond(self.offset):
            raise CorruptLog(self.path, self._size, "the end of the file is missing")

    def _classify(self, reason: str, *, torn: bool) -> None:
        """Raises CorruptLog, unless the invalid record is a torn write."""
        self._load(0, self._size)
        barrier = find_barrier(self._data, self.offset, self.name.sequence)
        if barrier is not None:
            raise CorruptLog(self.path, self.offset, f"{reason}; a later record, at {barrier}, is valid")
        # The head is on disk before a segment gets its name, and a complete segment is synced before the next one
        # begins.
        if not torn or not self._may_be_torn or self.offset == 0:
            raise CorruptLog(self.path, self.offset, reason)
        self._check_length()
        self.torn = reason


class _Replay:
    """Combines the records of the log to its final state. Raises ValueError for a record that can't follow the earlier
    ones."""

    def __init__(self, entries: SavedEntries) -> None:
        self._entries = entries
        self._hard_state = HardState()
        self._marks: list[Mark] = []
        self._metadata: Metadata | None = None

    def begin(self, head: Head) -> None:
        metadata = Metadata(head.cluster_id, head.member_id)
        if self._metadata not in (None, metadata):
            raise ValueError("the file belongs to another member")
        self._metadata = metadata
        self._hard_state = head.hard_state

    def add(self, save: Save, segment: SegmentName, offset: int, size: int) -> None:
        if save.mark is not None:
            self._marks.append(save.mark)
            if save.mark.installed:
                self._entries.clear(max(self._entries.first_index - 1, save.mark.index), 0)
        if save.entries:
            self._check_follows(save.entries)
            self._entries.add(save.entries, segment, offset, size)
        if save.hard_state is not None:
            self._hard_state = save.hard_state

    def _check_follows(self, entries: list[Entry]) -> None:
        before = min(entries[0].index - 1, self._entries.last_index)
        for entry in entries:
            if entry.index != before + 1:
                raise ValueError(f"entry {entry.index} does not follow {before}")
            before = entry.index

    def check_commit(self, segment: Segment) -> None:
        last = self._entries.last_index
        committed = max([self._hard_state.commit, *(mark.index for mark in self._marks)])
        if committed > last:
            reason = f"entries up to {committed} were committed, but the log ends at {last}"
            raise CorruptLog(segment.path, segment.offset, reason)

    def result(self) -> ReplayedLog:
        assert self._metadata is not None
        return ReplayedLog(self._metadata, self._hard_state, self._entries, tuple(self._marks))


def cut_torn_tail(disk: Disk, path: str, offset: int) -> str:
    """Overwrites the data after `offset` with zeros. Returns the path of a copy, which is incomplete on a full
    disk. If the power fails during this write, the rest is still a torn write."""
    try:
        with opened(disk, path) as handle:
            tail = disk.pread(handle, max(0, disk.size(handle) - offset), offset).rstrip(b"\0")
    except OSError as error:
        raise _unreadable(path, error) from error
    copy_path = f"{path}.torn-{offset}"
    with contextlib.suppress(DiskFull), writing(copy_path):
        copy = disk.create(copy_path)
        try:
            disk.pwrite(copy, tail, 0)
            disk.fdatasync(copy)
        finally:
            disk.close(copy)
    with syncing(copy_path):
        disk.fsync_dir(os.path.dirname(path))
    with writing(path, offset), opened(disk, path) as handle:
        disk.pwrite(handle, bytes(len(tail)), offset)
        with syncing(path, offset):
            disk.fdatasync(handle)
    return copy_path


def write_again(disk: Disk, path: str, start: int, end: int) -> None:
    """Writes and syncs data that may be only in the kernel's cache, because the earlier process stopped before its
    fsync. An fsync alone is not enough: after a failed one, the kernel treats the pages as clean, and never writes them
    (ATC'20)."""
    with writing(path, start), opened(disk, path) as handle:
        disk.pwrite(handle, disk.pread(handle, end - start, start), start)
        with syncing(path, start):
            disk.fdatasync(handle)
