"""A prefix for all keys of a client. It is added to requests and removed from responses, so no other module sees it.

In the schema, keys are the fields of bytes with a few names. Those of permissions stay as they are."""

from __future__ import annotations

from functools import cache
from typing import Final

from etcdpy.base.protocol.kinds import BYTES, Field, Fields, Message
from etcdpy.client.v3.codec import to_bytes
from etcdpy.client.v3.values import key_range

_KEYS: Final = ("key", "keys", "name")
"""The last is the path of a lock or an election."""


class Namespace:
    def __init__(self, prefix: bytes) -> None:
        self._prefix = prefix
        self._end: bytes = key_range(prefix, prefix=True)["range_end"]

    def add(self, message: Message, fields: Fields) -> Fields:
        """Returns a copy. A single empty key stays empty, so that the member refuses it."""
        added = dict(fields)
        for name, _, kind, is_repeated, _ in _with_keys(message):
            value = fields.get(name)
            if isinstance(kind, Message):
                if value is not None:
                    added[name] = [self.add(kind, one) for one in value] if is_repeated else self.add(kind, value)
                continue
            if end := to_bytes("range_end", fields.get("range_end") or b""):
                added["range_end"] = self._end if end == b"\0" else self._prefix + end
            if value or end or name == "name":
                added[name] = self._prefix + to_bytes(name, value or b"")
        return added

    def strip(self, message: Message, fields: Fields) -> None:
        for name, _, kind, is_repeated, _ in _with_keys(message):
            if (value := fields.get(name)) is None:
                continue
            if isinstance(kind, Message):
                for one in value if is_repeated else (value,):
                    self.strip(kind, one)
            elif is_repeated:  # a lease may also have keys outside
                fields[name] = [key.removeprefix(self._prefix) for key in value if key.startswith(self._prefix)]
            else:
                fields[name] = value.removeprefix(self._prefix)


@cache
def _with_keys(message: Message) -> list[Field]:
    """The fields that are keys, or may contain some."""
    if message.name.startswith("etcdserverpb.Auth"):
        return []
    return [one for one in message.fields if isinstance(one.kind, Message) or (one.kind is BYTES and one.name in _KEYS)]
