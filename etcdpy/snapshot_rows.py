"""The common form of the snapshots of both stores: a stream of msgpack values, with markers between groups of rows.

Text is UTF-8, but may contain other bytes.
"""

from __future__ import annotations

import gc
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import msgpack

PIECE_BYTES: Final = 64 << 10
"""Small, so that the process that writes the snapshot can pause often."""

_MAX_VALUE_BYTES: Final = 2**31 - 1  # the largest value that msgpack accepts


class SnapshotFormatError(ValueError):
    """The snapshot is incomplete, or its version is not supported."""


def packed(values: Iterable[Any]) -> Iterator[bytes]:
    """Yields pieces of at most PIECE_BYTES."""
    pack = msgpack.Packer(unicode_errors="surrogateescape").pack
    piece = bytearray()
    for value in values:
        piece += pack(value)
        while len(piece) >= PIECE_BYTES:
            yield bytes(piece[:PIECE_BYTES])
            del piece[:PIECE_BYTES]
    if piece:
        yield bytes(piece)


def counted(rows: Iterable[Any]) -> Generator[Any, None, int]:
    """Yields the rows, and returns their number."""
    count = 0
    for row in rows:
        count += 1
        yield row
    return count


def unpacked(pieces: Iterable[bytes]) -> Iterator[Any]:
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
