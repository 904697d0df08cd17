"""Packs a record of the log or a message to a peer, without copying large entries.

msgpack copies each value twice: into its buffer, and out of it. A leader packs an entry once for its log and once for
each follower. So the data of a large entry stays the object that it is, and only what surrounds it is packed:

    [packed fields before the data, the data, packed fields after it]

Joined, these parts are exactly the bytes of `msgpack.packb`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import msgpack

from raft.messages import Entry

LARGE_BYTES: Final = 16 << 10
"""Smaller data is copied faster than it is handled on its own."""

_BIN_16: Final = b"\xc5"
_BIN_32: Final = b"\xc6"

_packer: Final[Any] = msgpack.Packer()  # shared, because creating one takes longer than packing
_pack: Final[Any] = _packer.pack


def pack_in_parts(fields: Any, place: int) -> list[bytes]:
    """`fields` is a tuple with a sequence of entries at `place`. No part is empty."""
    for entry in fields[place]:
        if len(entry[3]) >= LARGE_BYTES:
            return _around_large_data(fields[:place], fields[place], fields[place + 1 :])
    return [_pack(fields)]


def _around_large_data(before: Sequence[Any], entries: Sequence[Entry], after: Sequence[Any]) -> list[bytes]:
    parts: list[bytes] = []
    small: list[bytes] = [_packer.pack_array_header(len(before) + 1 + len(after))]
    small += map(_pack, before)
    small.append(_packer.pack_array_header(len(entries)))
    for entry in entries:
        if len(entry.data) < LARGE_BYTES:
            small.append(_pack(entry))
            continue
        small.append(_packer.pack_array_header(len(entry)))
        small += map(_pack, entry[:-1])
        small.append(_bytes_header(len(entry.data)))
        parts += (b"".join(small), entry.data)
        small = []
    small += map(_pack, after)
    if small:
        parts.append(b"".join(small))
    return parts


def _bytes_header(size: int) -> bytes:
    """The library has no function for it."""
    return _BIN_16 + size.to_bytes(2, "big") if size < 1 << 16 else _BIN_32 + size.to_bytes(4, "big")
