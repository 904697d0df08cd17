"""Encodes the events of a watch response. A small one is encoded once, for all watches that get it.

A large one is visited twice, in slices: to measure, and to encode. So a slow reader holds no encoded events.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from etcdpy.base.protocol.framing import prefix
from etcdpy.server.grpc.call import Call
from etcdpy.server.v3.grpc.records import RECORDS_AT_ONCE, Parts, field_size, pieces_of
from etcdpy.server.v3.grpc.wire import LENGTH, VARINT, tagged, tagged_size
from etcdpy.server.v3.rpc.call import MAX_SHARED_BYTES, SharedEvents
from etcdpy.server.v3.store.record import Record

MAX_HELD_BYTES: Final = 16 << 20
"""One revision may be very large, and that is not the fault of the client that watches it."""

_REFERENCE_BYTES: Final = 16
_ENCODING: Final = "protobuf"
_SIZE: Final = "size in protobuf"
_DELETE: Final = tagged(1 << 3 | VARINT, 1)


def send_events(call: Call, start: bytes, events: SharedEvents) -> None:
    """`start` has the other fields of the response."""
    if events.size <= MAX_SHARED_BYTES and call.has_room:
        whole: bytes | None = events.encoded.get(_ENCODING)
        if whole is None:
            whole = events.encoded[_ENCODING] = _parts(events, 0, len(events.records)).joined()
        call.send(start + whole)
        return
    is_first = _SIZE not in events.encoded  # the memory counts for the first watch only
    events.encoded.setdefault(_SIZE, 0)
    held_bytes = min(MAX_HELD_BYTES, _REFERENCE_BYTES * len(events.records)) if is_first else 0
    call.send_pieces(events_in_pieces(start, events), held_bytes)


def events_in_pieces(start: bytes, events: SharedEvents) -> Iterator[bytes]:
    """The message with its prefix."""
    count, previous = len(events.records), events.previous
    size = 0
    for place in range(count):
        if events.encoded.get(_SIZE):
            size = events.encoded[_SIZE]
            break
        own = _event_size(events.records[place], None if previous is None else previous[place])
        size += tagged_size(own) + own
        if (place + 1) % RECORDS_AT_ONCE == 0:
            yield b""
    events.encoded[_SIZE] = size
    yield prefix(len(start) + size) + start
    for first in range(0, count, RECORDS_AT_ONCE):
        yield from pieces_of([_parts(events, first, min(first + RECORDS_AT_ONCE, count)).as_list()])


def _parts(events: SharedEvents, first: int, end: int) -> Parts:
    parts = Parts()
    previous = events.previous
    for place in range(first, end):
        _add_event(parts, events.records[place], None if previous is None else previous[place])
    return parts


def _event_size(record: Record, previous: Record | None) -> int:
    size = field_size(record, True) + (0 if previous is None else field_size(previous, True))
    return size if record.version else size + len(_DELETE)


def _add_event(parts: Parts, record: Record, previous: Record | None) -> None:
    parts.add_tagged(11 << 3 | LENGTH, _event_size(record, previous))
    if not record.version:
        parts.add(_DELETE)
    parts.add_record(2 << 3 | LENGTH, record, True)
    if previous is not None:
        parts.add_record(3 << 3 | LENGTH, previous, True)
