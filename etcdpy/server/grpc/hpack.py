"""Numbers and strings in compressed headers (HPACK, RFC 7541). The library for HTTP/2 offers no access to them."""

from __future__ import annotations

from typing import Final

_CODE_BITS: Final = bytes.fromhex(
    "0d171c1c1c1c1c1c1c181e1c1c1e1c1c1c1c1c1c1c1c1e1c1c1c1c1c1c1c1c1c"
    "060a0a0c0d06080b0a0a080b080606060505050606060606060607080f060c0a"
    "0d06070707070707070707070707070707070707070707070807080d130d0e06"
    "0f05060506050606060507070606060506070605050607070707070f0b0e0d1c"
    "1416141416161617161717171717181718181617181717171715161716171718"
    "1615141616171715171616181516171715151615171617171416161617161617"
    "1a1a1413161716191a1a1a1b1b1a181913151a1b1b1a1b1815151a1a1c1b1b1b"
    "14181415161515171616191918181a171a1b1a1a1b1b1b1b1b1c1b1b1b1b1b1a"
)
"""The length of each byte's Huffman code (appendix B). The code is canonical, so the lengths define it."""
_MAX_BITS: Final = 30
_SYMBOLS: Final = bytes(sorted(range(256), key=_CODE_BITS.__getitem__))
_COUNTS: Final = bytes([_CODE_BITS.count(bits) for bits in range(_MAX_BITS + 1)])
_IS_HUFFMAN: Final = 0x80
_SPACE_CODE: Final = 0b010100
_END_OF_TAB_CODE: Final = 0b101010


class Malformed(Exception):
    """The library will refuse the block, too."""


def end_of_integer(data: bytes, at: int, end: int, mask: int) -> int:
    """A number begins in the bits `mask` of the byte `at`."""
    if at < end and data[at] & mask < mask:
        return at + 1
    for last in range(at + 1, min(end, at + 6)):
        if data[last] < 0x80:
            return last + 1
    raise Malformed


def integer(data: bytes, at: int, end: int, mask: int) -> int:
    """`end` is its `end_of_integer`."""
    value = data[at] & mask
    for count in range(end - at - 1):
        value += (data[at + 1 + count] & 0x7F) << 7 * count
    return value


def encode_integer(value: int, mask: int, flags: int) -> bytes:
    if value < mask:
        return bytes([flags | value])
    encoded, rest = [flags | mask], value - mask
    while rest >= 0x80:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def end_of_string(data: bytes, at: int, end: int) -> int:
    start = end_of_integer(data, at, end, 0x7F)
    stop = start + integer(data, at, start, 0x7F)
    if stop > end:
        raise Malformed
    return stop


def string(data: bytes, at: int, end: int) -> bytes:
    """`end` is its `end_of_string`."""
    start = end_of_integer(data, at, end, 0x7F)
    return _decoded(data, start, end) if data[at] & _IS_HUFFMAN else data[start:end]


def encode_string(value: bytes) -> bytes:
    return encode_integer(len(value), 0x7F, 0) + value


def may_have_blank_end(data: bytes, at: int, end: int) -> bool:
    """False if the string neither begins nor ends with a space or a tab. This is much faster than `string`."""
    start = end_of_integer(data, at, end, 0x7F)
    if start == end:
        return False
    first, last = data[start], data[end - 1]
    if not data[at] & _IS_HUFFMAN:
        return first <= 0x20 or last <= 0x20
    if first >> 2 == _SPACE_CODE or first == 0xFF:
        return True
    tail = data[end - 2] * 256 + last
    while tail & 1:  # the padding: both codes end with 0
        tail >>= 1
    return tail & 0x3F == _SPACE_CODE or tail & 0xFF == 0xC0 | _END_OF_TAB_CODE


def _decoded(data: bytes, start: int, end: int) -> bytes:
    """`code` counts from the first code of the present length, which belongs to the symbol `first`."""
    symbols: list[int] = []
    code = bits = first = 0
    is_padding = True
    for at in range(start, end):
        byte = data[at]
        for shift in range(7, -1, -1):
            bit = byte >> shift & 1
            code, bits = 2 * code + bit, bits + 1
            is_padding = is_padding and bit == 1
            count = _COUNTS[bits]
            if code < count:
                symbols.append(_SYMBOLS[first + code])
                code = bits = first = 0
                is_padding = True
            elif bits == _MAX_BITS:
                raise Malformed
            else:
                code, first = code - count, first + count
    if bits > 7 or not is_padding:
        raise Malformed
    return bytes(symbols)
