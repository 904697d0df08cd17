"""Replaces header values that Go's server takes, before the library for HTTP/2 refuses them. `restore` undoes it.

| the client sends | the library gets |
|---|---|
| a space or a tab at an end of a value | the byte 0xFE or 0xFF in its place |
| an invalid `:authority`: `http://127.0.0.1:2379` (Go client 3.4), `#initially=[…]` (3.5.0) | as many `%` |
| an empty `:authority`, or none | `%` |

The values are replaced in the compressed headers (HPACK). Later requests may refer to them in a table, from which both
sides drop the oldest entries by size. So a replacement has the length of its value. Only `%` is longer than an empty
one: then the library gets a larger table than the client's. That is harmless, because entries count from the newest.

A client's GOAWAY without an error becomes a frame of an unknown type, which the library ignores. It only forbids the
server to open streams, so grpc-go ignores it, too, and the client closes the connection when it has its responses. The
library would drop all open calls if the frame names a stream of the client, as those of Go's clients do.
"""

from __future__ import annotations

import re
from typing import Final

from etcdpy.base.protocol.status import Headers
from etcdpy.server.grpc import hpack
from etcdpy.server.grpc.http2 import TABLE_BYTES, frame

_VALID_AUTHORITY: Final = re.compile(rb"[A-Za-z0-9!$%&'()*+,\-.:;=\[\]_~]+")
_BLANKS: Final = b" \t"
_HIDE: Final = bytes.maketrans(_BLANKS, b"\xfe\xff")
_SHOW: Final = bytes.maketrans(b"\xfe\xff", _BLANKS)

_PREFACE_BYTES: Final = 24
_HEAD_BYTES: Final = 9
_MAX_FRAME_BYTES: Final = 16_384
_MAX_BLOCK_FRAMES: Final = 9
_LARGE_FRAME_BYTES: Final = 1 << 10
_DATA: Final = 0
_HEADERS: Final = 1
_GOAWAY: Final = 7
_CONTINUATION: Final = 9
_UNKNOWN_TYPE: Final = b"\xff"
_GOAWAY_BYTES: Final = _HEAD_BYTES + 8
"""Up to the end of its error code."""
_END_STREAM: Final = 1
_END_HEADERS: Final = 4
_PADDED: Final = 8
_PRIORITY: Final = 0x20
_SETTINGS_ACK: Final = frame(4, 1, 0, b"")
_INCOMPLETE: Final = -1
_INVALID: Final = -2

# HPACK
_AUTHORITY: Final = 1
_HOST: Final = 38
_NAMES: Final = {b":authority": _AUTHORITY, b"host": _HOST}
"""Their numbers in the static table."""
_SOME_AUTHORITY: Final = b"\x01\x01%"
_CLIENTS_TABLE_BYTES: Final = 4096
_LARGER_TABLE: Final = hpack.encode_integer(TABLE_BYTES, 0x1F, 0x20)


class HeaderRepair:
    """Pass all input of a connection through `repair` or `skip_data`. `invalid_authority` is the last such value, for
    the log."""

    def __init__(self) -> None:
        self.invalid_authority = b""
        self._passing = _PREFACE_BYTES  # these next bytes stay as they are
        self._incomplete = b""
        self._has_settings = False
        self._has_edited = False
        self._has_blanks = False
        self._has_named_host = False  # then a field from the table may be the host
        self._last_stream = 0
        self._edits: list[tuple[int, int, bytes]] = []  # of the present block: start, end and replacement

    def repair(self, received: bytes) -> bytes:  # noqa: C901 - one loop over all frames, without a call for each
        """Holds back an incomplete block of headers, and the beginning of a GOAWAY."""
        data = self._incomplete + received if self._incomplete else received
        repaired, done, at = b"", 0, self._passing
        while at + _HEAD_BYTES <= len(data):
            end = _end_of_frame(data, at)
            if not self._has_settings:  # see `Http2.__init__`
                if len(data) < end <= at + _HEAD_BYTES + _MAX_FRAME_BYTES:
                    break
                self._has_settings = True
                if end <= len(data):
                    repaired, done = data[:end] + _SETTINGS_ACK, end
            elif data[at + 3] == _HEADERS:
                end_of_block = _end_of_block(data, at)
                if end_of_block == _INCOMPLETE:
                    break
                frames = None if end_of_block == _INVALID else self._repair_frames(data, at, end_of_block)
                end = max(end, end_of_block)
                if frames is not None:
                    repaired, done = repaired + data[done:at] + frames, end
            elif data[at + 3] == _GOAWAY and end >= at + _GOAWAY_BYTES:
                if at + _GOAWAY_BYTES > len(data):
                    break
                repaired, done = repaired + data[done : at + 3] + _type_of_goaway(data, at), at + 4
            at = end
        if at == len(data) and not done:
            self._passing, self._incomplete = 0, b""
            return data
        self._passing, self._incomplete = max(0, at - len(data)), data[at:]
        return repaired + data[done:at]

    def skip_data(self, data: bytes, at: int, limit: int) -> int:
        """The end of what needs no repair from `at` on: the rest of the present frame, and the large DATA frames after
        it that begin before `limit`."""
        if self._incomplete or not self._has_settings:
            return at
        end = at + self._passing
        while end < limit and end + _HEAD_BYTES <= len(data) and data[end + 3] == _DATA:
            following = _end_of_frame(data, end)
            if following - end < _LARGE_FRAME_BYTES:
                break
            end = following
        self._passing = max(0, end - len(data))
        return min(end, len(data))

    def restore(self, headers: Headers) -> Headers:
        if not self._has_edited:
            return headers
        return tuple([(name, self._restored(name, value)) for name, value in headers])

    def _restored(self, name: bytes, value: bytes) -> bytes:
        if name == b":authority" and not value.strip(b"%"):
            return self.invalid_authority if len(value) > 1 else b""
        return _with_ends(value, _SHOW) if self._has_blanks else value

    def _repair_frames(self, data: bytes, at: int, end: int) -> bytes | None:
        """None if the frames of this block stay as they are."""
        flags, start = data[at + 4], at + _HEAD_BYTES
        stream = (((data[at + 5] & 0x7F) * 256 + data[at + 6]) * 256 + data[at + 7]) * 256 + data[at + 8]
        is_request = stream > self._last_stream  # otherwise trailers
        if is_request:
            self._last_stream = stream
        try:
            if flags & (_END_HEADERS | _PADDED | _PRIORITY) != _END_HEADERS:
                data = _joined(data, at, end)
                start, end = 0, len(data)
            self._find_edits(data, start, end, is_request)
        except hpack.Malformed:
            self._edits = []
        if not self._edits:
            return None
        self._has_edited = True
        edits, self._edits, parts = self._edits, [], [_LARGER_TABLE]
        for begin, stop, replacement in edits:
            parts += [data[start:begin], replacement]
            start = stop
        return _frames(b"".join([*parts, data[start:end]]), flags & _END_STREAM, stream)

    def _find_edits(self, data: bytes, at: int, end: int, is_request: bool) -> None:
        while at < end and data[at] & 0xE0 == 0x20:  # the table's size
            stop = hpack.end_of_integer(data, at, end, 0x1F)
            if hpack.integer(data, at, stop, 0x1F) <= _CLIENTS_TABLE_BYTES:
                self._edits.append((at, stop, b""))
            at = stop
        start, needs_host = at, is_request
        while at < end:
            first = data[at]
            if first == 0x80 | _AUTHORITY:  # the static table has it with an empty value
                self._edits.append((at, at + 1, _SOME_AUTHORITY))
                needs_host = False
            if first < 0x80:
                at = self._check_literal(data, at, end)
            else:
                at = at + 1 if first < 0xFF else hpack.end_of_integer(data, at, end, 0x7F)
        if needs_host and not self._has_named_host:
            self._edits.append((start, start, _SOME_AUTHORITY))
            self._edits.sort()

    def _check_literal(self, data: bytes, at: int, end: int) -> int:
        """Returns the end of the field."""
        mask = 0x3F if data[at] & 0x40 else 0x0F
        start = hpack.end_of_integer(data, at, end, mask)
        name = hpack.integer(data, at, start, mask)
        if not name:
            at, start = start, hpack.end_of_string(data, start, end)
            name = _NAMES.get(hpack.string(data, at, start), 0) if start - at <= 11 else 0
        end = hpack.end_of_string(data, start, end)
        if name in (_AUTHORITY, _HOST):
            self._has_named_host = True
            value = hpack.string(data, start, end)
            if not _VALID_AUTHORITY.fullmatch(value):
                self.invalid_authority = value or self.invalid_authority
                self._edits.append((start, end, hpack.encode_string(b"%" * max(1, len(value)))))
        elif hpack.may_have_blank_end(data, start, end):
            value = hpack.string(data, start, end)
            if value.strip(_BLANKS) != value:
                self._has_blanks = True
                self._edits.append((start, end, hpack.encode_string(_with_ends(value, _HIDE))))
        return end


def _with_ends(value: bytes, table: bytes) -> bytes:
    """Translates the first and the last byte."""
    if len(value) <= 2:
        return value.translate(table)
    return value[:1].translate(table) + value[1:-1] + value[-1:].translate(table)


def _type_of_goaway(data: bytes, at: int) -> bytes:
    stream, error_code = data[at + 5 : at + 9], data[at + 13 : at + _GOAWAY_BYTES]
    return data[at + 3 : at + 4] if any(stream + error_code) else _UNKNOWN_TYPE


def _end_of_frame(data: bytes, at: int) -> int:
    return at + _HEAD_BYTES + (data[at] * 256 + data[at + 1]) * 256 + data[at + 2]


def _end_of_block(data: bytes, first: int) -> int:
    """The end of a HEADERS frame and its CONTINUATION frames, `_INCOMPLETE` or `_INVALID`."""
    at = first
    for _ in range(_MAX_BLOCK_FRAMES):
        if at + _HEAD_BYTES > len(data):
            return _INCOMPLETE
        end = _end_of_frame(data, at)
        if end - at > _HEAD_BYTES + _MAX_FRAME_BYTES:
            return _INVALID
        if at > first and (data[at + 3] != _CONTINUATION or data[at + 5 : at + 9] != data[first + 5 : first + 9]):
            return _INVALID
        if data[at + 4] & _END_HEADERS:
            return end if end <= len(data) else _INCOMPLETE
        at = end
    return _INVALID


def _joined(data: bytes, at: int, end: int) -> bytes:
    """The block in these frames, without padding and priority."""
    flags, start, stop = data[at + 4], at + _HEAD_BYTES, _end_of_frame(data, at)
    padding = data[start] if flags & _PADDED and start < stop else 0
    start += (1 if flags & _PADDED else 0) + (5 if flags & _PRIORITY else 0)
    if start > stop - padding:
        raise hpack.Malformed
    parts = [data[start : stop - padding]]
    while stop < end:
        start, stop = stop + _HEAD_BYTES, _end_of_frame(data, stop)
        parts.append(data[start:stop])
    return b"".join(parts)


def _frames(block: bytes, end_stream: int, stream: int) -> bytes:
    frames = []
    for at in range(0, len(block), _MAX_FRAME_BYTES):
        flags = (0 if at else end_stream) | (_END_HEADERS if at + _MAX_FRAME_BYTES >= len(block) else 0)
        frames.append(frame(_CONTINUATION if at else _HEADERS, flags, stream, block[at : at + _MAX_FRAME_BYTES]))
    return b"".join(frames)
