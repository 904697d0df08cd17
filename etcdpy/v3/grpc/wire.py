"""Protobuf's wire format, as far as the frequent messages need it (https://protobuf.dev/programming-guides/encoding).

A field is a tag and a value. The tag is `number << 3 | type`, and type 0 is a varint, type 2 a length and bytes. A
varint has seven bits in each byte, the lowest first. A field with its default value is left out.
"""

from __future__ import annotations

from typing import Final

VARINT: Final = 0
FIXED_64: Final = 1
LENGTH: Final = 2
GROUP: Final = 3
GROUP_END: Final = 4
FIXED_32: Final = 5

_TWO_TO_63: Final = 1 << 63
_TWO_TO_64: Final = 1 << 64


def tagged(tag: int, value: int) -> bytes:
    """A tag of one byte, and a varint: a number, or the length of the bytes that follow."""
    if 0 <= value < 1 << 7:
        return (tag | value << 8).to_bytes(2, "little")
    if 0 <= value < 1 << 14:
        return (tag | 0x8000 | (value & 0x7F) << 8 | value >> 7 << 16).to_bytes(3, "little")
    if value < 0:
        value += _TWO_TO_64
    encoded, size = tag, 1
    while value > 0x7F:
        encoded |= (value & 0x7F | 0x80) << 8 * size
        value >>= 7
        size += 1
    return (encoded | value << 8 * size).to_bytes(size + 1, "little")


def tagged_size(value: int) -> int:
    """The length of `tagged(tag, value)`."""
    if value < 0:
        return 11
    size = 2
    while value > 0x7F:
        value >>= 7
        size += 1
    return size


def number_field(tag: int, value: int) -> bytes:
    return tagged(tag, value) if value else b""


def number_size(value: int) -> int:
    return tagged_size(value) if value else 0


def message_field(tag: int, encoded: bytes) -> bytes:
    return tagged(tag, len(encoded)) + encoded


class Unusual(Exception):
    """The bytes are invalid, or not as protobuf's encoders write them."""


class Reader:
    """Reads fields in the order of their numbers, each at most once. A method returns the default value if the next
    field is another one. All raise `Unusual`."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0
        self._end = len(data)

    def has(self, tag: int) -> bool:
        """Skips the tag if it comes next. Tags from 0x80 on have two bytes."""
        at = self._at
        if tag < 0x80:
            if at < self._end and self._data[at] == tag:
                self._at = at + 1
                return True
        elif at + 1 < self._end and self._data[at] == tag & 0x7F | 0x80 and self._data[at + 1] == tag >> 7:
            self._at = at + 2
            return True
        return False

    def read_bytes(self, tag: int) -> bytes:
        return self.bytes_value() if self.has(tag) else b""

    def read_int64(self, tag: int) -> int:
        return self.int64_value() if self.has(tag) else 0

    def read_bool(self, tag: int) -> bool:
        return self.has(tag) and self._varint() != 0

    def read_enum(self, tag: int) -> int:
        value = self._varint() if self.has(tag) else 0
        if value > 0x7F:
            raise Unusual
        return value

    @property
    def bytes_left(self) -> int:
        """In the present message."""
        return self._end - self._at

    def next_tag(self) -> int:
        return self._varint()

    def skip_value(self, type: int) -> None:
        """The value of a group is fields of its own."""
        if type == VARINT:
            self._varint()
        elif type == LENGTH:
            self._at = self._end_of_value()
        elif type in (FIXED_64, FIXED_32):
            self.skip(8 if type == FIXED_64 else 4)

    def skip(self, size: int) -> None:
        if size > self.bytes_left:
            raise Unusual
        self._at += size

    def bytes_value(self) -> bytes:
        end = self._end_of_value()
        start, self._at = self._at, end
        return self._data[start:end]

    def int64_value(self) -> int:
        value = self._varint()
        return value - _TWO_TO_64 if value >= _TWO_TO_63 else value

    def enter(self) -> int:
        """Begins the nested message after a tag. Pass the result to `leave`."""
        outer_end, self._end = self._end, self._end_of_value()
        return outer_end

    def leave(self, outer_end: int = 0) -> None:
        """Ends a message. All of its fields must be read."""
        if self._at != self._end:
            raise Unusual
        self._end = outer_end

    def _end_of_value(self) -> int:
        size = self._varint()
        if self._at + size > self._end:
            raise Unusual
        return self._at + size

    def _varint(self) -> int:
        data, at, value, shift = self._data, self._at, 0, 0
        while at < self._end and shift < 64:
            byte = data[at]
            at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                if shift == 63 and byte > 1:
                    break
                self._at = at
                return value
            shift += 7
        raise Unusual
