"""The format of an archive's log files.

A file has a line with the format's version, and then records. A record has its length, the CRC-32 of the length, the
CRC-32 of its body, and the body: a `Point`, and the `Row`s that lead to it, in msgpack. The first record has no rows,
and repeats the last point of the previous file. A finished file ends with `_END` in place of rows.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple, TypeAlias

import msgpack
from zlib_ng.zlib_ng import crc32

from cluster.committed_log import Cursor
from cluster.storage.failures import DataCorrupt
from etcdpy.offline.snapshot_file import InvalidSnapshot

FINISHED: Final = ".log"
OPEN: Final = ".open"

_MAGIC: Final = b"etcdpy archive 1\n"
_END: Final = b"\xc0"
_FRAME: Final = struct.Struct("<III")
_POINT: Final = struct.Struct("<QQQQqqq")

Row: TypeAlias = tuple[int, int, int, bytes]
"""An entry's time on the wall clock, and its term, type and data."""


class Point(NamedTuple):
    """The entries up to `cursor` are all up to `time`, and reach at least the v3 `revision`. In the cursor's term, the
    wall clock is `offset` microseconds ahead of cluster time."""

    cursor: Cursor
    time: int
    revision: int
    offset: int


class Record(NamedTuple):
    point: Point
    packed_rows: bytes
    end_offset: int

    @property
    def is_end(self) -> bool:
        return self.packed_rows == _END

    def rows(self) -> list[Row]:
        return msgpack.unpackb(self.packed_rows) or []


def beginning(point: Point) -> bytes:
    return _MAGIC + encode(point, ())


def encode(point: Point, rows: Sequence[Row] | None) -> bytes:
    """None ends the file."""
    body: bytes = _POINT.pack(*point.cursor, *point[1:]) + msgpack.packb(rows)
    return _FRAME.pack(len(body), crc32(len(body).to_bytes(4, "little")), crc32(body)) + body


def records(path: Path, *, only_ends: bool = False) -> Iterator[Record]:
    """At least one. An open file may end with a torn write. With `only_ends`, the middle of a finished file is skipped.
    Raises DataCorrupt, OSError, and InvalidSnapshot for another version."""
    with _open(path) as file:
        _read_version(file)
        last = None
        while record := _read(file):
            yield record
            if last is None and only_ends and path.suffix == FINISHED:
                file.seek(-_FRAME.size - _POINT.size - len(_END), 2)
            last = record
        if last is None or (path.suffix == FINISHED and not (last.is_end and last.end_offset == file.tell())):
            raise DataCorrupt(file.name, last.end_offset if last else 0, "the end of the file is missing or damaged")


def _open(path: Path) -> BinaryIO:
    with suppress(FileNotFoundError):  # it may just have been finished
        return path.open("rb")
    return path.with_suffix(FINISHED).open("rb")


def _read_version(file: BinaryIO) -> None:
    line = file.readline(2 * len(_MAGIC))
    name, _, version = line.strip().rpartition(b" ")
    if line == _MAGIC:
        return
    if name == _MAGIC.rpartition(b" ")[0] and version.isdigit() and int(version) > 1:
        raise InvalidSnapshot(f"{file.name} has format version {int(version)}: install a newer etcdpy")
    raise DataCorrupt(file.name, 0, "not a log file of `snapshot follow`")


def _read(file: BinaryIO) -> Record | None:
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
            return Record(Point(Cursor(*fields[:4]), *fields[4:]), body[_POINT.size :], file.tell())
    if file.read().strip(b"\0"):
        raise DataCorrupt(file.name, offset, "checksum mismatch")
    return None
