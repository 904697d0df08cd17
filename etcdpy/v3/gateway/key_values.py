"""Encodes the store's records, which most answers consist of, without making messages of them first."""

from __future__ import annotations

from typing import Any

from etcdpy.v3.gateway.json_codec import Message, base64
from etcdpy.v3.store.record import Record


class KeyValue(Message):
    """A record in an answer. A string stands for records that are already encoded."""

    def __init__(self, has_value: bool) -> None:
        super().__init__()
        self._has_value = has_value

    def encode(self, value: Any) -> str:
        return value if isinstance(value, str) else key_value(value, self._has_value)


def key_value(record: Record, has_value: bool) -> str:
    """A deletion has only its key and its revision."""
    parts = [f'"key":"{base64(record.key)}"']
    if record.create_revision:
        parts.append(f'"create_revision":"{record.create_revision}"')
    parts.append(f'"mod_revision":"{record.mod_revision}"')
    if record.version:
        parts.append(f'"version":"{record.version}"')
    if record.value and has_value:
        parts.append(f'"value":"{base64(record.value)}"')
    if record.lease:
        parts.append(f'"lease":"{record.lease}"')
    return f"{{{','.join(parts)}}}"


class RangeAnswer(Message):
    """The answer to a read, with or without the values."""

    def __init__(self, with_values: Message, without_values: Message) -> None:
        super().__init__()
        self._with_values = with_values
        self._without_values = without_values

    def encode(self, value: Any) -> str:
        return (self._without_values if value["keys_only"] else self._with_values).encode(value)
