"""Protobuf for the messages of the schema, without the `protobuf` package, whose versions conflict with each other."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache, lru_cache
from typing import Any, Final

from etcdpy.base.protocol.kinds import BOOL, BYTES, INT64, STRING, UINT32, UINT64, Enum, Field, Fields, Message
from etcdpy.base.protocol.messages import RESPONSE_HEADER

_VARINT, _SIZED = 0, 2
_FIXED_BYTES: Final = {1: 8, 5: 4}
"""The other wire types. The schema has none of them."""
_RANGES: Final = {INT64: (-(1 << 63), 1 << 63), UINT64: (0, 1 << 64), UINT32: (0, 1 << 32), BOOL: (0, 2)}
_IDS: Final = re.compile(rb"\x08[\x80-\xff]{0,9}[\0-\x7f]\x10[\x80-\xff]{0,9}[\0-\x7f]")
_ONE_BYTE: Final = [bytes([number]) for number in range(128)]


class Damaged(ValueError):
    """The data is no such message."""


def to_bytes(name: str, value: object) -> bytes:
    """`name` is for the TypeError."""
    if isinstance(value, str):
        return value.encode("utf-8", "surrogateescape")
    if isinstance(value, bytes):
        return value
    raise TypeError(f"{name} {value!r:.80}: expected str or bytes")


def encode(message: Message, fields: Mapping[str, Any]) -> bytes:
    """Enums are numbers or names. Raises TypeError and ValueError.

    None and default values are left out: etcd would take an empty `range_end` for "all keys from here on"."""
    known = _by_name(message)
    data: list[bytes] = []
    for name, value in fields.items():
        if name not in known:
            raise ValueError(f"field {name!r}: {message.name} has {', '.join(known) or 'no fields'}")
        if value is None:
            continue
        field, tag = known[name]
        if type(value) is bytes and value and field.kind is BYTES and not field.is_repeated:  # keys and values
            data += tag, _varint(len(value)), value
        elif not field.is_repeated:
            encoded = _encode_value(field, value)
            if encoded != b"\0" or field.oneof or isinstance(field.kind, Message):
                data.append(tag + encoded)
        elif isinstance(value, list | tuple):
            data += [tag + _encode_value(field, one) for one in value]
        else:
            raise TypeError(f"{name} {value!r:.80}: expected a list")
    return b"".join(data)


def _encode_value(field: Field, value: Any) -> bytes:
    kind = field.kind
    if kind is BYTES or kind is STRING:
        data = value if type(value) is bytes else to_bytes(field.name, value)
        return _varint(len(data)) + data
    if isinstance(kind, Message):
        if not isinstance(value, Mapping):
            raise TypeError(f"{field.name} {value!r:.80}: expected a dict")
        data = encode(kind, value)
        return _varint(len(data)) + data
    if isinstance(kind, Enum):
        if not isinstance(value, int) and value not in kind.names:
            raise ValueError(f"{field.name} {value!r:.80}: expected one of {', '.join(kind.names)}")
        value = value if isinstance(value, int) else kind.names.index(value)
        kind = INT64
    if not isinstance(value, int):
        raise TypeError(f"{field.name} {value!r:.80}: expected {'a bool' if kind is BOOL else 'an int'}")
    lowest, end = _RANGES[kind]
    if not lowest <= value < end:
        raise ValueError(f"{field.name} {value!r:.80}: out of the range of {kind}")
    return _varint(value % (1 << 64))


def _varint(number: int) -> bytes:
    if number < 128:
        return _ONE_BYTE[number]
    data = bytearray()
    while number > 127:
        data.append(number & 127 | 128)
        number >>= 7
    data.append(number)
    return bytes(data)


def decode(message: Message, data: bytes) -> Fields:
    """Skips unknown fields, which newer servers may send. Raises Damaged."""
    try:
        return _decode(message, data, 0, len(data))
    except (LookupError, RecursionError):
        raise Damaged(f"a damaged {message.name}") from None


def _decode(message: Message, data: bytes, at: int, end: int) -> Fields:  # noqa: C901 - a call per field is too slow
    known = _by_tag(message)
    fields: Fields = {}
    value: Any
    while at < end:
        tag = data[at]
        at += 1
        if tag > 127:
            tag, at = _read_varint(data, at, tag)
        if tag & 7 not in (_VARINT, _SIZED):
            at += _FIXED_BYTES[tag & 7]
            continue
        value = data[at]
        at += 1
        if value > 127:
            value, at = _read_varint(data, at, value)
        begin = at
        if tag & 7:
            at += value
        if tag not in known:
            continue
        name, kind, is_repeated = known[tag]
        if kind is INT64:
            value -= value >> 63 << 64
        elif kind is BYTES:
            value = data[begin:at]
        elif type(kind) is Message:
            value = {**_decode_header(data[begin:at])} if kind is RESPONSE_HEADER else _decode(kind, data, begin, at)
        elif kind is STRING:
            value = data[begin:at].decode("utf-8", "surrogateescape")
        elif kind is BOOL:
            value = bool(value)
        if is_repeated:
            fields.setdefault(name, []).append(value)
        else:
            fields[name] = value
    if at != end:
        raise IndexError
    return fields


@lru_cache(8)
def _decode_header(data: bytes) -> Fields:
    """All responses of a member have the same two long ids, and those of one revision have the same header."""
    ids = _IDS.match(data)
    if ids is None:
        return _decode(RESPONSE_HEADER, data, 0, len(data))
    return _decode_ids(ids[0]) | _decode(RESPONSE_HEADER, data, ids.end(), len(data))


@lru_cache(32)
def _decode_ids(data: bytes) -> Fields:
    return _decode(RESPONSE_HEADER, data, 0, len(data))


def _read_varint(data: bytes, at: int, first: int) -> tuple[int, int]:
    number, shift = first & 127, 7
    while (byte := data[at]) > 127 and shift < 63:
        number |= (byte & 127) << shift
        shift += 7
        at += 1
    return number | byte << shift, at + 1


def _tag(field: Field) -> int:
    is_sized = field.kind in (BYTES, STRING) or isinstance(field.kind, Message)
    return field.number << 3 | (_SIZED if is_sized else _VARINT)


@cache
def _by_name(message: Message) -> dict[str, tuple[Field, bytes]]:
    return {field.name: (field, _varint(_tag(field))) for field in message.fields}


@cache
def _by_tag(message: Message) -> dict[int, tuple[str, str | Message, bool]]:
    return {
        _tag(field): (field.name, INT64 if isinstance(field.kind, Enum) else field.kind, field.is_repeated)
        for field in message.fields
    }
