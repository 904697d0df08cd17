"""Reads etcd's Raft log: the newest usable snapshot, and the entries after it.

A WAL file is a sequence of frames: 8 bytes with the length, a `Record`, and padding. Each record has the CRC-32C of the
data of all records so far, also across files. As in etcd, an incomplete write at the end of the last file is ignored.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

import google_crc32c
from google.protobuf.message import DecodeError

from etcdpy.server.etcd_files.bbolt.pages import DamagedFile
from etcdpy.server.etcd_files.directory import messages
from etcdpy.server.etcd_files.directory.files import Layout
from etcdpy.server.etcd_files.snapshot.file import Progress

_METADATA, _ENTRY, _HARD_STATE, _CRC, _MARK = range(1, 6)
_LENGTH: Final = struct.Struct("<Q")
_SECTOR_BYTES: Final = 512


class Snapshot(NamedTuple):
    """`v2_store` is JSON, and also has the members. The v3 store is in the database. Without a `.snap` file, there
    is only the position, from a mark in the WAL."""

    last_index: int = 0
    term: int = 0
    v2_store: bytes = b""

    @property
    def lacks_file(self) -> bool:
        return self.last_index > 0 and not self.v2_store


class Log(NamedTuple):
    """`entries` follow the snapshot, and include those that were not known to be committed. `marks` has the index and
    the term of each snapshot that this part of the WAL mentions."""

    cluster_id: int
    member_id: int
    term: int
    snapshot: Snapshot
    entries: list[Any]
    marks: set[tuple[int, int]]


def read_log(layout: Layout, progress: Progress) -> Log:
    """Raises DamagedFile and OSError."""
    segments = layout.segments
    for snapshot in _snapshots(layout, progress):
        first = [place for place, path in enumerate(segments) if _first_index(path) <= snapshot.last_index]
        if first and (log := _read_after(snapshot, segments[first[-1] :], progress)):
            return log
    raise DamagedFile(f"no valid snapshot in {layout.snap} fits the log in {layout.wal}")


def _first_index(segment: Path) -> int:
    return int(segment.stem.partition("-")[2], 16)


def _snapshots(layout: Layout, progress: Progress) -> Iterator[Snapshot]:
    """The undamaged files, newest first, and then the empty state. Marks come last, because they have no v2 store."""
    for path in sorted(layout.snap.glob("*.snap"), reverse=True):
        try:
            file = messages.SnapFile.FromString(path.read_bytes())
            snapshot = messages.Snapshot.FromString(file.data)
            position = messages.SnapshotMetadata.FromString(snapshot.metadata)
        except DecodeError:
            continue
        if position.index and google_crc32c.value(file.data) == file.crc:
            yield Snapshot(position.index, position.term, snapshot.v2_store)
    yield Snapshot()
    marks = {_position(record) for record in _records(layout.segments, progress) if record.type == _MARK}
    for index, term in sorted(marks, reverse=True):
        yield Snapshot(index, term)


def _position(record: Any) -> tuple[int, int]:
    mark = messages.Mark.FromString(record.data)
    return mark.index, mark.term


def _read_after(snapshot: Snapshot, segments: Sequence[Path], progress: Progress) -> Log | None:
    """None unless the log confirms the snapshot: etcd may have stopped after it wrote the file."""
    entries: list[Any] = []
    marks: set[tuple[int, int]] = set()
    ids, state = messages.Metadata(), messages.HardState()
    for record in _records(segments, progress):
        if record.type == _ENTRY:
            entry = messages.Entry.FromString(record.data)
            place = entry.index - snapshot.last_index - 1
            if place > len(entries):
                return None
            entries[max(place, 0) :] = [entry] if place >= 0 else []  # a new leader replaces the rest
        elif record.type == _HARD_STATE:
            state = messages.HardState.FromString(record.data)
        elif record.type == _METADATA:
            ids = messages.Metadata.FromString(record.data)
        elif record.type == _MARK:
            marks.add(_position(record))
    if snapshot[:2] not in marks or not snapshot.last_index <= state.commit <= snapshot.last_index + len(entries):
        return None
    return Log(ids.cluster_id, ids.member_id, state.term, snapshot, entries, marks)


def _records(segments: Sequence[Path], progress: Progress) -> Iterator[Any]:
    crc = None
    for path in segments:
        progress(f"Reading {path.name}", 0, 0)
        data = path.read_bytes()
        for start, size in _frames(data):
            record = _record(data[start : start + size])
            if record is not None and record.type != _CRC:
                crc = google_crc32c.extend(crc or 0, record.data)
            if record is not None and start + size <= len(data) and crc in (None, record.crc):
                crc = record.crc
                yield record
            elif path == segments[-1] and _is_torn(data, start, size):
                return
            else:
                raise DamagedFile(f"the record at byte {start - _LENGTH.size} of {path} is invalid")


def _frames(data: bytes) -> Iterator[tuple[int, int]]:
    """The start and the size of each record. Only zeros follow the last one: etcd would drop anything else."""
    start = _LENGTH.size
    while start <= len(data) and (length := _LENGTH.unpack_from(data, start - _LENGTH.size)[0]):
        size, padding = length & ((1 << 56) - 1), length >> 56 & 7
        yield start, size
        start += size + padding + _LENGTH.size
    if data.count(0, start) < len(data) - start:
        raise DamagedFile(f"a WAL file has zeros at byte {start - _LENGTH.size}, and records after them")


def _record(data: bytes) -> Any:
    try:
        record = messages.Record.FromString(data)
    except DecodeError:
        return None
    return record if _METADATA <= record.type <= _MARK else None


def _is_torn(data: bytes, start: int, size: int) -> bool:
    """Whether the file ends within the record, or a sector of the record was never written and no record follows. A
    damaged length or value must not hide the records after it."""
    if start + size > len(data):
        return not data.endswith(bytes(_SECTOR_BYTES))
    end = start + size
    borders = [start, *range(start - start % _SECTOR_BYTES + _SECTOR_BYTES, end, _SECTOR_BYTES), end]
    has_gap = any(not any(data[left:right]) for left, right in pairwise(borders))
    return has_gap and len(data.rstrip(b"\0")) <= end
