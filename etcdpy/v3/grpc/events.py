"""Encodes the events of a watch response once, for all watches that get them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from etcdpy.grpc.call import Call
from etcdpy.grpc.framing import prefix
from etcdpy.grpc.outbox import PIECE_BYTES
from etcdpy.v3.grpc.records import RECORDS_AT_ONCE, append_record, field_size, pieces_of
from etcdpy.v3.grpc.wire import LENGTH, VARINT, tagged
from etcdpy.v3.rpc.call import SharedEvents
from etcdpy.v3.store.record import Record

MAX_COPIED_BYTES: Final = 1024
"""A larger value is not copied into the shared encoding of a large response."""
MAX_HELD_BYTES: Final = 16 << 20
"""One revision may be very large, and that is not the fault of the client that watches it."""

_ENCODING: Final = "protobuf"
_DELETE: Final = tagged(1 << 3 | VARINT, 1)


def send_events(call: Call, start: bytes, events: SharedEvents) -> None:
    """`start` has the other fields of the response."""
    encoded: EncodedEvents | None = events.encoded.get(_ENCODING)
    held_bytes = 0
    if encoded is None:  # the memory counts for the first watch only
        encoded = events.encoded[_ENCODING] = EncodedEvents(events.records, events.previous)
        held_bytes = encoded.held_bytes
    if encoded.whole is not None and call.has_room:
        call.send(start + encoded.whole)
    else:
        call.send_pieces(encoded.in_pieces(start), held_bytes)


class EncodedEvents:
    """The field `events`. `whole` is None if it is large. Then whichever watch needs the next slice encodes it."""

    def __init__(self, records: Sequence[Record], previous: Sequence[Record | None] | None) -> None:
        self._records = records
        self._previous = previous
        self._count = 0  # of the encoded events
        self._slices: list[list[bytes]] = []
        self._size = 0
        self._encode_slice()
        is_small = self._count >= len(records) and self._size <= PIECE_BYTES
        self.whole = b"".join(self._slices[0]) if is_small else None

    @property
    def held_bytes(self) -> int:
        """An estimate from the first slice."""
        copied = sum([len(part) for part in self._slices[0][::2]])
        return min(MAX_HELD_BYTES, copied * (1 + len(self._records) // RECORDS_AT_ONCE))

    def in_pieces(self, start: bytes) -> Iterator[bytes]:
        while self._count < len(self._records):
            self._encode_slice()
            yield b""
        yield prefix(len(start) + self._size) + start
        yield from pieces_of(self._slices)

    def _encode_slice(self) -> None:
        """In a slice, joined small parts alternate with large keys and values."""
        parts: list[bytes] = []
        for number in range(self._count, min(self._count + RECORDS_AT_ONCE, len(self._records))):
            _append_event(parts, self._records[number], None if self._previous is None else self._previous[number])
        self._count += RECORDS_AT_ONCE
        joined: list[bytes] = []
        first = 0
        for index in range(len(parts)):
            self._size += len(parts[index])
            if len(parts[index]) > MAX_COPIED_BYTES:
                joined += (b"".join(parts[first:index]), parts[index])
                first = index + 1
        joined.append(b"".join(parts[first:]))
        self._slices.append(joined)


def _append_event(parts: list[bytes], record: Record, previous: Record | None) -> None:
    kind = b"" if record.version else _DELETE
    size = len(kind) + field_size(record, True) + (0 if previous is None else field_size(previous, True))
    parts.append(tagged(11 << 3 | LENGTH, size) + kind)
    append_record(parts, 2 << 3 | LENGTH, record, True)
    if previous is not None:
        append_record(parts, 3 << 3 | LENGTH, previous, True)
