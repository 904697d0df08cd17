"""Walks over the bytes of a request, and counts its values before anything is built of them.

Two bytes are enough for a field, so a request may have 750,000. The `protobuf` package would need seconds to list them.
"""

from __future__ import annotations

from functools import cache
from typing import Final

from etcdpy.base.protocol.kinds import BYTES, STRING, Field, Message
from etcdpy.server.v3.errors import INVALID_ARGUMENT, TOO_MANY_OPERATIONS, ErrorKind, RequestError
from etcdpy.server.v3.grpc.wire import GROUP, GROUP_END, LENGTH, VARINT, Reader, Unusual

MAX_DEPTH: Final = 100
"""The limit of the `protobuf` package."""

_INTERNAL: Final = 13


def inspect(message: Message, data: bytes, max_values: int) -> None:
    """Raises RequestError. A value is an element of a repeated field, or a field that no encoder of this schema would
    write here: an unknown one, or one out of order. So the work is bounded by `max_values` and the schema."""
    try:
        _Inspection(data, max_values).walk(message, 0)
    except Unusual:
        raise undecodable("cannot parse invalid wire-format data") from None


def undecodable(reason: str) -> RequestError:
    return RequestError(ErrorKind(_INTERNAL, f"grpc: error unmarshalling request: {reason}"))


@cache
def by_number(message: Message) -> dict[int, Field]:
    return {field.number: field for field in message.fields}


class _Inspection(Reader):
    def __init__(self, data: bytes, max_values: int) -> None:
        super().__init__(data)
        self._max_values = max_values
        self._values = 0

    def walk(self, message: Message, depth: int) -> None:
        if depth > MAX_DEPTH:
            raise Unusual
        known = by_number(message)
        highest = groups = 0
        while self.bytes_left:
            tag = self.next_tag()
            number, type = tag >> 3, tag & 7
            field = None if groups else known.get(number)
            if field is None:
                self._count(1, None)
                self.skip_value(type)
                groups += 1 if type == GROUP else -1 if type == GROUP_END else 0
                continue
            if field.is_repeated or number <= highest:
                self._count(1, field)
            highest = max(highest, number)
            self._walk_value(field, type, depth)

    def _walk_value(self, field: Field, type: int, depth: int) -> None:
        """For the `protobuf` package, a field of the wrong type is an unknown one. etcd refuses it."""
        kind = field.kind
        expected = LENGTH if isinstance(kind, Message) or kind in (BYTES, STRING) else VARINT
        is_packed = field.is_repeated and expected == VARINT and type == LENGTH
        if type != expected and not is_packed:
            raise undecodable(f"proto: wrong wireType = {type} for field {field.name}")
        if not is_packed and not isinstance(kind, Message):
            self.skip_value(type)
            return
        outer = self.enter()
        if isinstance(kind, Message):
            self.walk(kind, depth + 1)
        else:
            self._count(self.bytes_left, field)
            self.skip(self.bytes_left)
        self.leave(outer)

    def _count(self, values: int, field: Field | None) -> None:
        self._values += values
        if self._values <= self._max_values:
            return
        if field is not None and field.is_repeated and isinstance(field.kind, Message):  # only a transaction has such
            raise RequestError(TOO_MANY_OPERATIONS)
        text = f"etcdserver: request has more than {self._max_values} repeated values or unknown fields"
        raise RequestError(ErrorKind(INVALID_ARGUMENT, text))
