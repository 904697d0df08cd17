"""Encodes the store's records, of which all large responses consist, without making messages of them first.

The functions append parts to a list. A key or a value is a part of its own, so it is copied only when the parts are
joined.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from etcdpy.grpc.outbox import PIECE_BYTES
from etcdpy.v3.grpc.wire import LENGTH, VARINT, number_size, tagged, tagged_size
from etcdpy.v3.store.record import Record

RECORDS_AT_ONCE: Final = 250
"""Between two slices of so many records, other clients are served."""


def record_size(record: Record, has_value: bool) -> int:
    """The length of a KeyValue."""
    size = tagged_size(len(record.key)) + len(record.key) if record.key else 0
    if has_value and record.value:
        size += tagged_size(len(record.value)) + len(record.value)
    revisions = number_size(record.create_revision) + number_size(record.mod_revision)
    return size + revisions + number_size(record.version) + number_size(record.lease)


def append_record(parts: list[bytes], tag: int, record: Record, has_value: bool) -> None:
    """Appends a field with a KeyValue."""
    parts.append(tagged(tag, record_size(record, has_value)))
    append_key_value(parts, record, has_value)


def append_key_value(parts: list[bytes], record: Record, has_value: bool) -> None:
    """Appends the fields of a KeyValue."""
    if record.key:
        parts.append(tagged(1 << 3 | LENGTH, len(record.key)))
        parts.append(record.key)
    if record.create_revision:
        parts.append(tagged(2 << 3 | VARINT, record.create_revision))
    if record.mod_revision:
        parts.append(tagged(3 << 3 | VARINT, record.mod_revision))
    if record.version:
        parts.append(tagged(4 << 3 | VARINT, record.version))
    if has_value and record.value:
        parts.append(tagged(5 << 3 | LENGTH, len(record.value)))
        parts.append(record.value)
    if record.lease:
        parts.append(tagged(6 << 3 | VARINT, record.lease))


def field_size(record: Record, has_value: bool) -> int:
    """The length of what `append_record` appends."""
    size = record_size(record, has_value)
    return tagged_size(size) + size


class Records:
    """A repeated field of KeyValues. Records never change, so the store may change between two slices."""

    def __init__(self, tag: int, records: Sequence[Record], has_values: bool) -> None:
        self.records = records
        self._tag = tag
        self._has_values = has_values

    def append_to(self, parts: list[bytes], first: int) -> None:
        """Appends the slice that begins with this record."""
        for record in self.records[first : first + RECORDS_AT_ONCE]:
            append_record(parts, self._tag, record, self._has_values)

    def size_of_slice(self, first: int) -> int:
        size = 0
        for record in self.records[first : first + RECORDS_AT_ONCE]:
            size += field_size(record, self._has_values)
        return size

    def slices(self) -> Iterator[list[bytes]]:
        for first in range(0, len(self.records), RECORDS_AT_ONCE):
            parts: list[bytes] = []
            self.append_to(parts, first)
            yield parts


def pieces_of(slices: Iterable[list[bytes]]) -> Iterator[bytes]:
    """Joins the parts of each slice, and cuts large ones, into pieces of at most `PIECE_BYTES`."""
    for parts in slices:
        first, size = 0, 0
        for index in range(len(parts)):
            length = len(parts[index])
            if size and size + length > PIECE_BYTES:
                yield b"".join(parts[first:index])
                first, size = index, 0
            if length > PIECE_BYTES:
                for start in range(0, length, PIECE_BYTES):
                    yield parts[index][start : start + PIECE_BYTES]
                first = index + 1
            else:
                size += length
        yield b"".join(parts[first:])
