"""Encodes the store's records, of which all large responses consist, without making messages of them first.

The functions append parts to a list. A key or a value is a part of its own, so it is copied only when the parts are
joined.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from etcdpy.grpc.outbox import PIECE_BYTES
from etcdpy.v3.grpc.wire import LENGTH, VARINT, number_field, number_size, tagged, tagged_size, varint
from etcdpy.v3.store.record import Record

RECORDS_AT_ONCE: Final = 250
"""Between two slices of so many records, other clients are served."""


def record_size(record: Record, has_value: bool) -> int:
    """The length of a KeyValue."""
    size = number_size(len(record.key)) + len(record.key)
    if has_value:
        size += number_size(len(record.value)) + len(record.value)
    revisions = number_size(record.create_revision) + number_size(record.mod_revision)
    return size + revisions + number_size(record.version) + number_size(record.lease)


def append_record(parts: list[bytes], tag: int, record: Record, has_value: bool) -> None:
    """Appends a field with a KeyValue, or with the tag 0 only its content. Each part costs time, so all numbers between
    two byte strings are one. The formats have the tags of the fields 1 to 4."""
    key, value = record.key, record.value if has_value else b""
    value_start = tagged(5 << 3 | LENGTH, len(value)) if value else b""
    if record.create_revision and record.mod_revision and record.version:
        created = varint(record.create_revision)
        modified = created if record.mod_revision == record.create_revision else varint(record.mod_revision)
        middle = b"\x10%b\x18%b\x20%b%b" % (created, modified, varint(record.version), value_start)
    else:
        middle = number_field(2 << 3 | VARINT, record.create_revision)
        middle += number_field(3 << 3 | VARINT, record.mod_revision)
        middle += number_field(4 << 3 | VARINT, record.version) + value_start
    lease = tagged(6 << 3 | VARINT, record.lease) if record.lease else b""
    key_tag, key_size = (b"\x0a", varint(len(key))) if key else (b"", b"")
    size = len(key_tag) + len(key_size) + len(key) + len(middle) + len(value) + len(lease)
    parts.append(b"%b%b%b%b" % (varint(tag), varint(size), key_tag, key_size) if tag else key_tag + key_size)
    parts.append(key)
    parts.append(middle)
    if value:
        parts.append(value)
    if lease:
        parts.append(lease)


def append_key_value(parts: list[bytes], record: Record, has_value: bool) -> None:
    """Appends the fields of a KeyValue."""
    append_record(parts, 0, record, has_value)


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
