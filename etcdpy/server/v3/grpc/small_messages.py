"""Converts messages without lists and strings, such as those of watches and leases, several times faster than
`codec.py`. Like `kv_requests.py`, it reads only what protobuf's encoders write."""

from __future__ import annotations

from functools import cache
from typing import Any, Final

from etcdpy.base.protocol.kinds import BOOL, BYTES, INT64, Field, Fields, Message
from etcdpy.base.protocol.messages import RESPONSE_HEADER
from etcdpy.server.v3.grpc.kv_responses import Headers
from etcdpy.server.v3.grpc.wire import LENGTH, VARINT, Reader, number_field

_HEADER_FIELDS: Final = len(RESPONSE_HEADER.fields)
_LAST_SHORT_NUMBER: Final = 15
"""Up to this field, a tag has one byte."""


class _Field:
    def __init__(self, field: Field) -> None:
        self.name = field.name
        self.is_in_oneof = bool(field.oneof)
        self.is_number = field.kind in (INT64, BOOL)
        self.is_bool = field.kind == BOOL
        self.tag = field.number << 3 | (VARINT if self.is_number else LENGTH)
        self.nested: Layout | None = layout_of(field.kind) if isinstance(field.kind, Message) else None

    def read(self, reader: Reader) -> Any:
        if self.nested is not None:
            return self.nested.read(reader, reader.enter())
        if not self.is_number:
            return reader.bytes_value()
        number = reader.int64_value()
        if self.is_bool:
            return number != 0
        return number


class Layout:
    """Those fields of a message that this module knows."""

    def __init__(self, message: Message) -> None:
        self._fields: list[_Field] = [_Field(field) for field in message.fields if _is_known(field)]
        self._number_tags = {one.name: one.tag for one in self._fields if one.is_number and not one.is_in_oneof}
        self._has_header = Field("header", 1, RESPONSE_HEADER) in message.fields

    def decode(self, data: bytes) -> Fields:
        """Raises `Unusual`."""
        return self.read(Reader(data), 0)

    def read(self, reader: Reader, outer_end: int) -> Fields:
        fields: Fields = {}
        for field in self._fields:
            if reader.has(field.tag):
                value = field.read(reader)
                if field.is_in_oneof or field.nested is not None or value:
                    fields[field.name] = value
                if field.is_in_oneof or not reader.bytes_left:
                    break
        reader.leave(outer_end)
        return fields

    def encode(self, fields: Fields, headers: Headers) -> bytes | None:
        """None if the response has more than this member's header and numbers."""
        data = b""
        for name, value in fields.items():
            tag = self._number_tags.get(name)
            if tag is not None and isinstance(value, int):
                data += number_field(tag, value)
            elif name == "header" and self._has_header and value and len(value) == _HEADER_FIELDS:
                data += headers.field(value["revision"], value["raft_term"])
            else:
                return None
        return data


@cache
def layout_of(message: Message) -> Layout:
    return Layout(message)


def _is_known(field: Field) -> bool:
    has_known_kind = isinstance(field.kind, Message) or field.kind in (BOOL, BYTES, INT64)
    return has_known_kind and not field.is_repeated and field.number <= _LAST_SHORT_NUMBER
