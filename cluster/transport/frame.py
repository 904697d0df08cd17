"""Converts raft messages to bytes and back, without sockets.

A frame has a length (u32, big-endian) and a message in msgpack: an array with the fields of `raft.messages.Message`,
where entries and snapshot are arrays, too. A frame with length 0 is a ping.

The length is checked before any bytes are stored, so a peer can fill at most one frame and one read buffer.
`decode_message` checks the type and range of every field, and raises only `FrameError`. `inbound.py` checks whether the
peer may send the message, and raft whether its fields fit together.
"""

from __future__ import annotations

from typing import Any, Final

import msgpack

from cluster.packing import pack_in_parts
from raft.messages import ConfState, Entry, EntryType, Message, MessageType, Snapshot

LENGTH_BYTES: Final = 4
MAX_FRAME_BYTES = 64 << 20
PING: Final = bytes(LENGTH_BYTES)

_MESSAGE_TYPES: Final = frozenset(int(kind) for kind in MessageType)
_FIELD_COUNT: Final = len(Message._fields)
_ENTRIES_FIELD: Final = Message._fields.index("entries")
_SMALL_BYTES: Final = 4 << 10
"""Up to this size, a copy costs less than a view."""
_ENTRY_TYPES: Final = frozenset(int(kind) for kind in EntryType)


class FrameError(ValueError):
    """A peer sent invalid data. The text is a short reason for the log."""


def encode_frame(message: Message) -> bytes:
    """Encodes a message as a frame. Raises FrameError if it is larger than the limit."""
    parts: list[bytes] = []
    add_frame(parts, message)
    return b"".join(parts)


def add_frame(parts: list[bytes], message: Message) -> int:
    """Like `encode_frame`, but appends the frame in parts, so that large entries are not copied. Returns its size."""
    payload = pack_in_parts(message, _ENTRIES_FIELD)
    size = 0
    for part in payload:
        size += len(part)
    if size > MAX_FRAME_BYTES:
        raise FrameError(f"message of {size} bytes exceeds the frame limit of {MAX_FRAME_BYTES}")
    payload[0] = size.to_bytes(LENGTH_BYTES, "big") + payload[0]
    parts += payload
    return LENGTH_BYTES + size


def decode_message(payload: bytes | memoryview) -> Message:
    """Decodes the message in a frame. Raises FrameError."""
    try:
        fields = msgpack.unpackb(payload, use_list=False)
    except (ValueError, msgpack.UnpackException) as error:
        raise FrameError(f"not msgpack: {type(error).__name__}") from None
    if type(fields) is not tuple or len(fields) != _FIELD_COUNT:
        raise FrameError(f"not an array of {_FIELD_COUNT} fields")
    kind, to, sender, term, log_term, index, entries, commit, reject, reject_hint, context, snapshot, stamp_ns = fields
    _check_numbers(kind, to, sender, term, log_term, index, commit, reject_hint, stamp_ns)
    if kind not in _MESSAGE_TYPES or not to or not sender:
        raise FrameError("unknown message type or id 0")
    if type(reject) is not bool or type(context) is not bytes or type(entries) is not tuple:
        raise FrameError("field of a wrong type")
    if (snapshot is None) is (kind == MessageType.SNAP):
        raise FrameError("snapshot missing, or in a message without one")
    return Message(
        kind,
        to,
        sender,
        term,
        log_term,
        index,
        tuple(map(_entry, entries)),
        commit,
        reject,
        reject_hint,
        context,
        None if snapshot is None else _snapshot(snapshot),
        stamp_ns,
    )


def _check_numbers(*values: Any) -> None:
    # msgpack has no integers above 2**64-1. `type is int` excludes bool.
    for value in values:
        if type(value) is not int or value < 0:
            raise FrameError("number expected, 0 to 2^64-1")


def _entry(fields: Any) -> Entry:
    if type(fields) is not tuple or len(fields) != 4:
        raise FrameError("entry is not an array of 4 fields")
    term, index, kind, data = fields
    _check_numbers(term, index, kind)
    if kind not in _ENTRY_TYPES or type(data) is not bytes:
        raise FrameError("entry of an unknown type or without bytes")
    return Entry(term, index, kind, data)


def _snapshot(fields: Any) -> Snapshot:
    if type(fields) is not tuple or len(fields) != 3:
        raise FrameError("snapshot is not an array of 3 fields")
    index, term, conf_state = fields
    _check_numbers(index, term)
    if not index or not term or type(conf_state) is not tuple or len(conf_state) != 2:
        raise FrameError("snapshot without index, term or members")
    return Snapshot(index, term, ConfState(_ids(conf_state[0]), _ids(conf_state[1])))


def _ids(fields: Any) -> tuple[int, ...]:
    if type(fields) is not tuple:
        raise FrameError("member list is not an array")
    previous = 0
    for member_id in fields:
        _check_numbers(member_id)
        if member_id <= previous:
            raise FrameError("member list is not sorted, or has id 0")
        previous = member_id
    return fields


class FrameReader:
    """Splits a byte stream into messages. A frame that arrives in pieces is joined once, when it is complete."""

    __slots__ = ("_has_length", "_limit", "_missing", "_pieces")

    def __init__(self, max_frame_bytes: int = MAX_FRAME_BYTES) -> None:
        self._limit = max_frame_bytes
        # What is read next is a length or a message. These are its pieces so far, and the number of its other bytes.
        self._has_length = False
        self._pieces: list[bytes | memoryview] = []
        self._missing = LENGTH_BYTES

    def feed(self, data: bytes) -> list[Message]:
        """Adds received bytes. Returns all complete messages, without pings. Raises FrameError: the caller must then
        close the connection."""
        messages: list[Message] = []
        start, size = 0, len(data)
        while (end := start + self._missing) <= size:
            whole = data[start:end] if self._missing <= _SMALL_BYTES else memoryview(data)[start:end]
            if self._pieces:
                self._pieces.append(whole)
                whole, self._pieces = b"".join(self._pieces), []
            length = 0
            if self._has_length:
                messages.append(decode_message(whole))
            else:
                length = int.from_bytes(whole, "big")
                if length > self._limit:
                    raise FrameError(f"frame of {length} bytes exceeds the limit of {self._limit}")
            start, self._has_length, self._missing = end, length > 0, length or LENGTH_BYTES
        if start < size:
            self._keep(memoryview(data)[start:])
        return messages

    def _keep(self, piece: memoryview) -> None:
        """Joins small pieces at once, because each object costs some hundred bytes."""
        self._missing -= len(piece)
        if self._pieces and len(self._pieces[-1]) + len(piece) <= _SMALL_BYTES:
            self._pieces[-1] = b"".join([self._pieces[-1], piece])
        else:
            self._pieces.append(piece)
