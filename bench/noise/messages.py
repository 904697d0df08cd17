"""Requests of the v3 API, written once for protobuf and for the gateway's JSON."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Iterator
from typing import Any, TypeAlias

Message: TypeAlias = dict[tuple[str, int], Any]
"""By the name and the number of each field. A value is bytes, a string, a number, a message, or a list of these."""


def span(prefix: bytes) -> Message:
    """The keys with a prefix that ends with a slash."""
    return {("key", 1): prefix, ("range_end", 2): prefix[:-1] + b"0"}


def put(key: bytes, value: bytes, lease: int = 0) -> Message:
    return {("key", 1): key, ("value", 2): value, ("lease", 3): lease}


def puts(operations: list[Message]) -> Message:
    """A transaction."""
    return {("success", 2): [{("request_put", 2): operation} for operation in operations]}


def login(name: str, password: str) -> Message:
    return {("name", 1): name, ("password", 2): password}


def as_json(message: Message) -> bytes:
    return json.dumps(_named(message), separators=(",", ":")).encode()


def _named(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _named(field) for (name, _), field in value.items()}
    if isinstance(value, list):
        return [_named(one) for one in value]
    return b64encode(value).decode() if isinstance(value, bytes) else value


def as_protobuf(message: Message) -> bytes:
    return b"".join(
        _field(number, one)
        for (_, number), value in message.items()
        for one in (value if isinstance(value, list) else [value])
    )


def _field(number: int, value: Any) -> bytes:
    if isinstance(value, int):
        return _varint(number << 3) + _varint(value)
    data: bytes = as_protobuf(value) if isinstance(value, dict) else value.encode() if isinstance(value, str) else value
    return _varint(number << 3 | 2) + _varint(len(data)) + data


def _varint(number: int) -> bytes:
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*encoded, number])


def field(data: bytes, *path: int) -> Any:
    """The first value at this path of field numbers in a response, or 0."""
    return next(values(data, *path), 0)


def values(data: bytes, *path: int) -> Iterator[Any]:
    """All values at this path of field numbers: numbers or bytes. etcd's responses have no other wire types."""
    at = 0
    while at < len(data):
        tag, at = _read_varint(data, at)
        number, at = _read_varint(data, at)
        value: Any = number
        if tag & 7 == 2:
            value, at = data[at : at + number], at + number
        if tag >> 3 == path[0]:
            yield from values(value, *path[1:]) if path[1:] else [value]


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    number = shift = 0
    while True:
        number |= (data[at] & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if data[at - 1] < 0x80:
            return number, at
