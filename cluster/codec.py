"""Encodes the `data` of entries: a prefix of eight bytes, and a msgpack payload.

The prefix is a big-endian unsigned number with two meanings. In a message from a follower to the leader, it is the
*term* of the proposal. A leader of another term drops it, so a proposal of term T can only become an entry of term T
(see `proposals`). In the log, it is the cluster time in nanoseconds since the Unix epoch.

The payload of a NORMAL entry is `[kind, proposal_id, body]`. `raft.confchange` encodes CONF_CHANGE entries. Their
context is `[proposal_id, member]`. This is format version 1. The log's files contain the version.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, Final, NamedTuple

import msgpack

_PREFIX: Final = struct.Struct(">Q")
PREFIX_SIZE: Final = _PREFIX.size


class Kind(IntEnum):
    COMMANDS = 0
    ATTRIBUTES = 1
    VERSION = 2


class Payload(NamedTuple):
    """The payload of a NORMAL entry."""

    kind: int
    proposal_id: int
    body: Any


_packer = msgpack.Packer(unicode_errors="surrogateescape")  # shared, because creating one takes longer than packing


def pack_value(value: Any) -> bytes:
    """Must be called only in the event loop's thread."""
    packed: bytes = _packer.pack(value)
    return packed


def unpack_value(data: bytes | memoryview) -> Any:
    return msgpack.unpackb(data, unicode_errors="surrogateescape", strict_map_key=False)


def pack_commands(proposal_id: int, packed_commands: Sequence[bytes]) -> bytes:
    """Combines packed commands into one payload, without packing them again."""
    head = (_packer.pack_array_header(3), _packer.pack(int(Kind.COMMANDS)), _packer.pack(proposal_id))
    return b"".join([*head, _packer.pack_array_header(len(packed_commands)), *packed_commands])


def pack_payload(payload: Payload) -> bytes:
    return pack_value(payload)


def with_prefix(number: int, payload: bytes) -> bytes:
    return _PREFIX.pack(number) + payload


def with_other_prefix(number: int, data: bytes) -> bytes:
    return b"".join((_PREFIX.pack(number), memoryview(data)[PREFIX_SIZE:]))


def prefix_of(data: bytes) -> int:
    number: int = _PREFIX.unpack_from(data)[0]
    return number


def unpack_payload(data: bytes) -> tuple[int, int, Any]:
    """The fields of a `Payload`, as a plain tuple, which is faster. Raises ValueError, TypeError."""
    kind, proposal_id, body = unpack_value(memoryview(data)[PREFIX_SIZE:])
    if not isinstance(kind, int) or not isinstance(proposal_id, int):
        raise TypeError("the kind and the id of a proposal must be numbers")
    return kind, proposal_id, body
