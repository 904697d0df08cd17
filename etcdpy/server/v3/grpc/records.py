"""Encodes the store's records, of which all large responses consist, without making messages of them first."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from librt.strings import BytesWriter

from etcdpy.server.grpc.outbox import PIECE_BYTES
from etcdpy.server.v3.grpc.wire import LENGTH, TWO_TO_64, VARINT, number_size, tagged_size
from etcdpy.server.v3.store.record import Record

RECORDS_AT_ONCE: Final = 250
"""Between two slices of so many records, other clients are served."""
MAX_COPIED_BYTES: Final = 128


def record_size(record: Record, has_value: bool) -> int:
    """The length of a KeyValue."""
    size = number_size(len(record.key)) + len(record.key)
    if has_value:
        size += number_size(len(record.value)) + len(record.value)
    revisions = number_size(record.create_revision) + number_size(record.mod_revision)
    return size + revisions + number_size(record.version) + number_size(record.lease)


def field_size(record: Record, has_value: bool) -> int:
    """The length of what `Parts.add_record` adds."""
    size = record_size(record, has_value)
    return tagged_size(size) + size


class Parts:
    """The bytes of a message, or of a slice of it. A large key or value stays a part of its own, so it is copied only
    when the parts are joined."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []
        self._last = BytesWriter()

    def add(self, data: bytes) -> None:
        if len(data) <= MAX_COPIED_BYTES:
            self._last.write(data)
        else:
            self._parts.append(self._last.getvalue())
            self._parts.append(data)
            self._last.truncate(0)

    def add_tagged(self, tag: int, value: int) -> None:
        """Like `wire.tagged`."""
        last = self._last
        last.append(tag)
        if value < 0:
            value += TWO_TO_64
        while value > 0x7F:
            last.append(value & 0x7F | 0x80)
            value >>= 7
        last.append(value)

    def add_record(self, tag: int, record: Record, has_value: bool) -> None:
        """A field with a KeyValue."""
        self.add_tagged(tag, record_size(record, has_value))
        self.add_key_value(record, has_value)

    def add_key_value(self, record: Record, has_value: bool) -> None:
        """The fields of a KeyValue."""
        if record.key:
            self.add_tagged(1 << 3 | LENGTH, len(record.key))
            self.add(record.key)
        if record.create_revision:
            self.add_tagged(2 << 3 | VARINT, record.create_revision)
        if record.mod_revision:
            self.add_tagged(3 << 3 | VARINT, record.mod_revision)
        if record.version:
            self.add_tagged(4 << 3 | VARINT, record.version)
        if has_value and record.value:
            self.add_tagged(5 << 3 | LENGTH, len(record.value))
            self.add(record.value)
        if record.lease:
            self.add_tagged(6 << 3 | VARINT, record.lease)

    def as_list(self) -> list[bytes]:
        return [*self._parts, self._last.getvalue()]

    def joined(self) -> bytes:
        return b"".join(self.as_list()) if self._parts else self._last.getvalue()


class Records:
    """A repeated field of KeyValues. Records never change, so the store may change between two slices."""

    def __init__(self, tag: int, records: Sequence[Record], has_values: bool) -> None:
        self.records = records
        self._tag = tag
        self._has_values = has_values

    def _slice(self, first: int) -> list[bytes]:
        parts = Parts()
        for record in self.records[first : first + RECORDS_AT_ONCE]:
            parts.add_record(self._tag, record, self._has_values)
        return parts.as_list()

    def size_of_slice(self, first: int) -> int:
        size = 0
        for record in self.records[first : first + RECORDS_AT_ONCE]:
            size += field_size(record, self._has_values)
        return size

    def slices(self) -> Iterator[list[bytes]]:
        for first in range(0, len(self.records), RECORDS_AT_ONCE):
            yield self._slice(first)


def pieces_of(slices: Iterable[list[bytes]]) -> Iterator[bytes]:
    """Joins the parts of each slice, and cuts large ones, into pieces of at most `PIECE_BYTES`."""
    for parts in slices:
        first = 0
        while (end := _end_of_piece(parts, first)) < len(parts):
            if end > first:
                yield b"".join(parts[first:end])
                first = end
            else:
                for start in range(0, len(parts[first]), PIECE_BYTES):
                    yield parts[first][start : start + PIECE_BYTES]
                first += 1
        yield b"".join(parts[first:] if first else parts)


def _end_of_piece(parts: list[bytes], first: int) -> int:
    """The first part that doesn't fit. Compiled, this loop would be slow within a generator."""
    room = PIECE_BYTES
    for index in range(first, len(parts)):
        room -= len(parts[index])
        if room < 0:
            return index
    return len(parts)
