"""Repairs the header `:authority` of old Go clients, before the library for HTTP/2 refuses it.

etcd's Go client 3.4 sends `http://127.0.0.1:2379` for some calls, and 3.5.0 sends `#initially=[…]`. Go's server takes
anything, and no method reads this header. So an invalid value is replaced in the compressed headers (HPACK, RFC 7541)
by a valid one of the same length, which keeps the tables of both sides in step. A client sends the value again whenever
it has left the table. If its first request is valid, nothing more of the connection is looked at.
"""

from __future__ import annotations

import re
from typing import Final

from etcdpy.grpc.http2 import decode_string

_VALID: Final = re.compile(rb"[A-Za-z0-9!$%&'()*+,\-.:;=@\[\]_~]*")
_PREFACE_BYTES: Final = 24
_FRAME_HEAD_BYTES: Final = 9
_MAX_FRAME_BYTES: Final = 16_384
_HEADERS: Final = 1
_PADDED_OR_PRIORITY: Final = 0x28
_AUTHORITY: Final = 1
"""Its name in HPACK's static table."""
_FIRST_FIELDS: Final = 6
"""A block begins with at most two changes of the table's size, and the four pseudo-headers."""


class AuthorityRepair:
    """Pass all bytes of a connection through `repair` while it `is_needed`. `invalid` is the last replaced value."""

    def __init__(self) -> None:
        self.is_needed = True
        self.invalid = b""
        self._passing = _PREFACE_BYTES  # these next bytes stay as they are
        self._incomplete = b""
        self._known = (b"", b"")  # an encoded string, and its replacement

    def repair(self, received: bytes) -> bytes:
        """Holds back an incomplete HEADERS frame."""
        data, parts = self._incomplete + received, []
        done, at = 0, self._passing
        while self.is_needed and at + _FRAME_HEAD_BYTES <= len(data):
            size = int.from_bytes(data[at : at + 3], "big")
            end = at + _FRAME_HEAD_BYTES + size
            if data[at + 3] == _HEADERS and size <= _MAX_FRAME_BYTES:
                if end > len(data):
                    break
                parts += [data[done:at], self._repair_frame(data[at:end])]
                done = end
                self.is_needed = bool(self.invalid)
            at = end
        held = min(at, len(data)) if self.is_needed else len(data)
        self._passing, self._incomplete = max(0, at - len(data)), data[held:]
        return b"".join([*parts, data[done:held]])

    def _repair_frame(self, frame: bytes) -> bytes:
        try:
            start, end = (0, 0) if frame[4] & _PADDED_OR_PRIORITY else _find_authority(frame)
        except IndexError:  # the block is invalid, or goes on in another frame
            return frame
        if not start < end <= len(frame):
            return frame
        rest = frame[3:start] + self._replacement(frame[start:end]) + frame[end:]
        return (len(rest) + 3 - _FRAME_HEAD_BYTES).to_bytes(3, "big") + rest

    def _replacement(self, encoded: bytes) -> bytes:
        if encoded != self._known[0]:
            value = decode_string(encoded)
            if _VALID.fullmatch(value):
                return encoded
            self.invalid = value
            self._known = encoded, _string_length(len(value)) + b"x" * len(value)
        return self._known[1]


def _find_authority(frame: bytes) -> tuple[int, int]:
    """The start and the end of the encoded value, or (0, 0) if the frame has none. Raises IndexError."""
    at = _FRAME_HEAD_BYTES
    for _ in range(_FIRST_FIELDS):
        first = frame[at]
        if first & 0x80 or first & 0xE0 == 0x20:  # a field from the table, or the table's size
            at = _integer(frame, at, 0x7F if first & 0x80 else 0x1F)[1]
            continue
        name, at = _integer(frame, at, 0x3F if first & 0x40 else 0x0F)
        is_authority = name == _AUTHORITY or (not name and frame.startswith(b"\x0a:authority", at))
        start = at if name else _end_of_string(frame, at)
        at = _end_of_string(frame, start)
        if is_authority:
            return start, at
    return 0, 0


def _end_of_string(frame: bytes, at: int) -> int:
    length, start = _integer(frame, at, 0x7F)
    return start + length


def _integer(frame: bytes, at: int, mask: int) -> tuple[int, int]:
    """A number that begins in the bits `mask` of a byte, and its end."""
    value = frame[at] & mask
    if value < mask:
        return value, at + 1
    for count in range(1, 4):
        value += (frame[at + count] & 0x7F) << 7 * (count - 1)
        if frame[at + count] < 0x80:
            return value, at + count + 1
    raise IndexError


def _string_length(length: int) -> bytes:
    """For up to 2 MiB, without Huffman's code."""
    if length < 0x7F:
        return bytes([length])
    rest = length - 0x7F
    return bytes([0x7F, rest & 0x7F | 0x80, rest >> 7 & 0x7F | 0x80, rest >> 14])
