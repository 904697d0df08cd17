"""The format of an archive's log files.

A file has a line with the format's version, its `Label` with a CRC-32, and then records. A record has its length, the
CRC-32 of the length, the CRC-32 of its body, and the body: a `Point`, and the `Row`s that lead to it, in msgpack. The
first record has no rows, and repeats the last point of the previous file. The last record of a finished file has an
`End` in place of rows.

Format 1, of release 0.5, has no label, and all its finished files end with `End.STOPPED`. Format 2, of release
0.6, has another label, of which only the timeline's id is used.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import Enum
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple, TypeAlias

import msgpack
from zlib_ng.zlib_ng import crc32

from cluster.committed_log import Cursor
from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.moments import SECOND
from etcdpy.recovery.snapshot_file import InvalidSnapshot

FINISHED: Final = ".log"
OPEN: Final = ".open"
CLOCK_STEP: Final = 5 * SECOND
"""A wall clock that is off by more than this from one `Point` to the next has been set."""

_NAME: Final = b"etcdpy archive"
_VERSION: Final = 3
_LABEL: Final = struct.Struct("<QQQ")
_LABELS: Final = {2: struct.Struct("<8xQ16x"), _VERSION: _LABEL}
_CHECKSUM_BYTES: Final = 4
_ZEROS: Final = bytes(1 << 20)
_FRAME: Final = struct.Struct("<III")
_POINT: Final = struct.Struct("<QQQQqqq")

Row: TypeAlias = tuple[int, int, int, bytes]
"""An entry's time on the wall clock, and its term, type and data."""


class Label(NamedTuple):
    """Each file has the label of its timeline, because names and folders get mixed up in copies. The ids are random.
    `history` is the cluster's id for it, or 0 before version 0.7. `follow` chooses a new `branch` if that id can't show
    that the log is another one, as when a member runs on an old copy of its files."""

    timeline: int = 0
    history: int = 0
    branch: int = 0


UNLABELLED: Final = Label()


class End(Enum):
    """Whether the backup goes on after a file. Without it, a copy that lacks the next file would look complete."""

    STOPPED = b"\xc0"
    CONTINUED = b"\xc2"


class Point(NamedTuple):
    """The entries up to `cursor` are all up to `time`, and reach at least the v3 `revision`. In the cursor's term, the
    wall clock is `offset` microseconds ahead of cluster time."""

    cursor: Cursor
    time: int
    revision: int
    offset: int


class Record(NamedTuple):
    label: Label
    point: Point
    packed_rows: bytes
    end_offset: int

    @property
    def end(self) -> End | None:
        return next((end for end in End if end.value == self.packed_rows), None)

    def rows(self) -> list[Row]:
        return msgpack.unpackb(self.packed_rows) or []


def beginning(label: Label, point: Point) -> bytes:
    packed = _LABEL.pack(*label)
    return b"%s %d\n" % (_NAME, _VERSION) + packed + _checksum(packed) + encode(point, ())


def encode(point: Point, rows: Sequence[Row] | End) -> bytes:
    body: bytes = _POINT.pack(*point.cursor, *point[1:])
    body += rows.value if isinstance(rows, End) else msgpack.packb(rows)
    return _FRAME.pack(len(body), crc32(len(body).to_bytes(4, "little")), crc32(body)) + body


def records(path: Path, *, only_ends: bool = False) -> Iterator[Record]:
    """At least one. An open file may end with a torn write. With `only_ends`, the middle of a finished file is skipped.
    Raises DataCorrupt, OSError, and InvalidSnapshot for a later version."""
    with _open(path) as file:
        label, last = _read_label(file), None
        while record := _read(file, label):
            yield record
            if record.end is not None:
                if path.suffix == FINISHED and file.read(1):
                    raise DataCorrupt(file.name, record.end_offset, "unexpected data after the end of the file")
                return
            if last is None and only_ends and path.suffix == FINISHED:
                file.seek(-len(encode(record.point, End.STOPPED)), 2)
            last = record
        if last is None or path.suffix == FINISHED:
            raise DataCorrupt(file.name, last.end_offset if last else 0, "the end of the file is missing or damaged")


def _open(path: Path) -> BinaryIO:
    with suppress(FileNotFoundError):  # it may just have been finished
        return path.open("rb")
    return path.with_suffix(FINISHED).open("rb")


def _checksum(data: bytes) -> bytes:
    return crc32(data).to_bytes(_CHECKSUM_BYTES, "little")


def _read_label(file: BinaryIO) -> Label:
    name, _, version = file.readline(2 * len(_NAME)).removesuffix(b"\n").rpartition(b" ")
    if name != _NAME or not version.isdigit() or not int(version):
        raise DataCorrupt(file.name, 0, "not a log file of `snapshot follow`")
    if int(version) > _VERSION:
        raise InvalidSnapshot(f"{file.name} has format version {int(version)}: install a newer etcdpy")
    if int(version) == 1:
        return UNLABELLED
    layout = _LABELS[int(version)]
    packed = file.read(layout.size)
    if file.read(_CHECKSUM_BYTES) != _checksum(packed):
        raise DataCorrupt(file.name, 0, "the beginning of the file is damaged")
    return Label(*layout.unpack(packed))


def _read(file: BinaryIO, label: Label) -> Record | None:
    """None at the end. Each record is synced before the next one is written, so a crash tears only the last."""
    offset, frame = file.tell(), file.read(_FRAME.size)
    if len(frame) < _FRAME.size:
        return None
    length, of_length, of_body = _FRAME.unpack(frame)
    if crc32(frame[:4]) == of_length and length > _POINT.size:
        body = file.read(length)
        if len(body) < length:
            return None
        if crc32(body) == of_body:
            fields = _POINT.unpack_from(body)
            return Record(label, Point(Cursor(*fields[:4]), *fields[4:]), body[_POINT.size :], file.tell())
    while piece := file.read(len(_ZEROS)):  # a crash can leave any number of zeros
        if not _ZEROS.startswith(piece):
            raise DataCorrupt(file.name, offset, "checksum mismatch")
    return None
