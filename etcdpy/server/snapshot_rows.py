"""The common form of the snapshots of both stores: a stream of msgpack values, with markers between groups of rows.

Text is UTF-8, but may contain other bytes.
"""

from __future__ import annotations

import gc
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import msgpack

from etcdpy.server.sorting import sorted_in_steps

PIECE_BYTES: Final = 64 << 10
"""Small, so that a member can do other work between two pieces."""

PAUSE: Final = object()
"""Among the values: the end of a step that has produced none."""

_MAX_VALUE_BYTES: Final = 2**31 - 1  # the largest value that msgpack accepts


class SnapshotFormatError(ValueError):
    """The snapshot is incomplete, or its version is not supported."""


class ArrayOf:
    """Among the values: so many of the next ones are the items of an array."""

    def __init__(self, length: int) -> None:
        self.length = length


def packed(values: Iterable[Any]) -> Iterator[bytes]:
    """Yields pieces of at most PIECE_BYTES, and an empty one for each PAUSE."""
    packer = msgpack.Packer(unicode_errors="surrogateescape")
    pack = packer.pack
    parts: list[bytes | memoryview] = []
    size = 0
    for value in values:
        if value is PAUSE:
            yield b""
            continue
        part: bytes = packer.pack_array_header(value.length) if isinstance(value, ArrayOf) else pack(value)
        taken = 0
        while size + len(part) - taken >= PIECE_BYTES:
            parts.append(memoryview(part)[taken : taken + PIECE_BYTES - size])
            taken += PIECE_BYTES - size
            yield b"".join(parts)
            parts, size = [], 0
        parts.append(memoryview(part)[taken:] if taken else part)
        size += len(part) - taken
    if size:
        yield b"".join(parts)


def sorted_rows(rows: list[Any]) -> Iterator[Any]:
    """The rows in their order, and pauses while they are sorted."""
    in_order: list[Any] = []
    for _ in _sorting(rows, in_order):
        yield PAUSE
    yield from in_order


def _sorting(rows: list[Any], result: list[Any]) -> Iterator[None]:
    in_order = yield from sorted_in_steps(rows, tuple)
    result += in_order


def counted(rows: Iterable[Any]) -> Generator[Any, None, int]:
    """Yields the rows, and returns their number."""
    count = 0
    for row in rows:
        count += 1
        yield row
    return count


def unpacked(pieces: Iterable[bytes | memoryview]) -> Iterator[Any]:
    unpacker = msgpack.Unpacker(
        use_list=False, unicode_errors="surrogateescape", max_buffer_size=_MAX_VALUE_BYTES, strict_map_key=True
    )
    for piece in pieces:
        unpacker.feed(piece)
        yield from unpacker


def expect(marker: str, values: Iterator[Any]) -> None:
    if next(values, None) != marker:
        raise SnapshotFormatError(f"store snapshot without the expected marker {marker!r}")


def rows_until(marker: str, values: Iterator[Any]) -> Iterator[Any]:
    for value in values:
        if value == marker:
            return
        yield value
    raise SnapshotFormatError(f"incomplete store snapshot: the marker {marker!r} is missing")


@contextmanager
def collector_off() -> Iterator[None]:
    """Disables the garbage collector, which would visit millions of new objects repeatedly, and find nothing."""
    was_on = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_on:
            gc.enable()
