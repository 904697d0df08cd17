"""Decodes the bodies of requests, within the limits."""

from __future__ import annotations

from collections.abc import Generator
from functools import partial
from typing import Any, Final, NamedTuple

from etcdpy.base.golang.json_values import JsonError, loads, loads_each
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Method
from etcdpy.server.process.scheduler import SMALL
from etcdpy.server.process.work import Work
from etcdpy.server.v3.checks import MAX_NESTED_OPERATIONS
from etcdpy.server.v3.errors import (
    INVALID_ARGUMENT,
    REQUEST_TOO_LARGE,
    TOO_MANY_OPERATIONS,
    TOO_MANY_REQUESTS,
    UNKNOWN,
    ErrorKind,
    RequestError,
)
from etcdpy.server.v3.gateway.json_codec import Message, codec_of

JSON_OVERHEAD_BYTES: Final = 512 << 10
"""The limit of a request counts only its keys and values. Its JSON may be twice as large, plus this."""

OBJECTS: Final = 5
"""A transaction has at most this many JSON objects for each operation that is allowed."""

FIELDS: Final = 13
"""The number of fields in the largest message."""


class Limits(NamedTuple):
    """The limits for one request."""

    request_bytes: int
    txn_operations: int

    @property
    def body_bytes(self) -> int:
        return 2 * self.request_bytes + JSON_OVERHEAD_BYTES

    def check(self, body: bytes, kind: ErrorKind) -> None:
        """Raises RequestError if the body certainly has too many parts. Converting them could take seconds, and
        counting braces is fast."""
        objects = OBJECTS * (self.txn_operations + MAX_NESTED_OPERATIONS)
        if body.count(b"{") > objects or body.count(b",") > FIELDS * objects:
            raise RequestError(kind)


def decode_all(message: Message, body: bytes, limits: Limits) -> Generator[None, None, list[Fields]]:
    """Steps that return the requests of a stream, up to the first invalid one. They raise RequestError if there is
    none before it."""
    limits.check(body, TOO_MANY_REQUESTS)
    found: list[Fields] = []
    try:
        for value in loads_each(body):
            found.append(message.decode(value))
            yield None
    except (JsonError, RecursionError) as error:
        if not found:
            raise RequestError(ErrorKind(UNKNOWN, str(error))) from None
    return found


def decode(message: Message, body: bytes, limits: Limits) -> Fields:
    """Raises RequestError."""
    limits.check(body, TOO_MANY_OPERATIONS)
    try:
        fields = message.decode(loads(body, only=False)) if body.strip(b" \t\r\n") else {}
    except JsonError as error:
        raise RequestError(ErrorKind(INVALID_ARGUMENT, str(error))) from None
    except RecursionError:
        raise RequestError(ErrorKind(INVALID_ARGUMENT, "exceeded max depth")) from None
    if len(body) > limits.request_bytes and _content_bytes(fields) > limits.request_bytes:
        raise RequestError(REQUEST_TOO_LARGE)
    return fields


async def requests_in(method: Method, body: bytes, limits: Limits, work: Work) -> list[Fields]:
    """A stream may have several, or none. Raises RequestError."""
    codec = codec_of(method.request)
    if method.streams_requests:
        return await work.finish(decode_all(codec, body, limits), SMALL)
    return [await work.in_turn(partial(decode, codec, body, limits))]


def _content_bytes(value: Any) -> int:
    """The size without names and JSON."""
    if isinstance(value, (bytes, str)):
        return len(value)
    if isinstance(value, dict):
        return sum(map(_content_bytes, value.values()))
    return sum(map(_content_bytes, value)) if isinstance(value, list) else 0
