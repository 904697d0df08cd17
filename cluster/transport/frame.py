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

from raft.messages import ConfState, Entry, EntryType, Message, MessageType, Snapshot

LENGTH_BYTES: Final = 4
MAX_FRAME_BYTES = 64 << 20
PING: Final = bytes(LENGTH_BYTES)

_MESSAGE_TYPES: Final = frozenset(int(kind) for kind in MessageType)
_FIELD_COUNT: Final = len(Message._fields)
_ENTRY_TYPES: Final = frozenset(int(kind) for kind in EntryType)

_pack = msgpack.Packer().pack


class FrameError(ValueError):
    """A peer sent invalid data. The text is a short reason for the log."""


def encode_frame(message: Message) -> bytes:
    """Encodes a message as a frame. Raises FrameError if it is larger than the limit."""
    payload: bytes = _pack(message)
    if len(payload) > MAX_FRAME_BYTES:
        raise FrameError(f"message of {len(payload)} bytes exceeds the frame limit of {MAX_FRAME_BYTES}")
    return len(payload).to_bytes(LENGTH_BYTES, "big") + payload


def decode_message(payload: bytes) -> Message:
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
    """Splits a byte stream into messages."""

    __slots__ = ("_limit", "_pending")

    def __init__(self, max_frame_bytes: int = MAX_FRAME_BYTES) -> None:
        self._limit = max_frame_bytes
        self._pending = bytearray()

    def feed(self, data: bytes) -> list[Message]:
        """Adds received bytes. Returns all complete messages, without pings. Raises FrameError: the caller must then
        close the connection."""
        source: bytes | bytearray = data
        if self._pending:
            self._pending += data
            source = self._pending
        messages: list[Message] = []
        start, end = 0, len(source)
        while end - start >= LENGTH_BYTES:
            body = start + LENGTH_BYTES
            size = int.from_bytes(source[start:body], "big")
            if size > self._limit:
                raise FrameError(f"frame of {size} bytes exceeds the limit of {self._limit}")
            if body + size > end:
                break
            if size:
                messages.append(decode_message(bytes(source[body : body + size])))
            start = body + size
        if source is self._pending:
            del self._pending[:start]
        else:
            self._pending += source[start:]
        return messages
