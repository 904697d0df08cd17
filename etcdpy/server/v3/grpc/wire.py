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

TWO_TO_64: Final = 1 << 64
_BYTES: Final = tuple([bytes([byte]) for byte in range(256)])


def varint(value: int) -> bytes:
    """Compiled, a format with bytes from a table is several times faster than `to_bytes`."""
    if value < 0:
        value += TWO_TO_64
    if value < 1 << 7:
        return _BYTES[value]
    first = _BYTES[value & 0x7F | 0x80]
    if value < 1 << 14:
        return first + _BYTES[value >> 7]
    second = _BYTES[value >> 7 & 0x7F | 0x80]
    if value < 1 << 21:
        return b"%b%b%b" % (first, second, _BYTES[value >> 14])
    return b"%b%b%b%b" % (first, second, _BYTES[value >> 14 & 0x7F | 0x80], varint(value >> 21))


def tagged(tag: int, value: int) -> bytes:
    """A tag of one byte, and a varint: a number, or the length of the bytes that follow."""
    return _BYTES[tag] + (_BYTES[value] if 0 <= value < 1 << 7 else varint(value))


def tagged_size(value: int) -> int:
    """The length of `tagged(tag, value)`."""
    return number_size(value) or 2


def number_field(tag: int, value: int) -> bytes:
    return tagged(tag, value) if value else b""


def number_size(value: int) -> int:
    """The length of `number_field(tag, value)`."""
    if value < 1 << 7:
        return 2 if value > 0 else 11 if value else 0
    if value < 1 << 21:
        return 3 if value < 1 << 14 else 4
    return 1 + (value.bit_length() + 6) // 7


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
        """Most keys and many values have a length of one byte."""
        data, start = self._data, self._at + 2
        if start <= self._end and data[start - 2] == tag < 0x80:
            size = data[start - 1]
            if size < 0x80 and start + size <= self._end:
                self._at = start + size
                return data[start : start + size]
        return self.bytes_value() if self._at < self._end and self.has(tag) else b""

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
        return value - TWO_TO_64 if value >> 63 else value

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
