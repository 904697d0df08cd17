"""Describes messages, as a `.proto` file does. The JSON codec and the protobuf codec read these descriptions."""

from __future__ import annotations

from typing import Any, Final, NamedTuple, TypeAlias

Fields: TypeAlias = dict[str, Any]
"""The value of a message: its fields by their names. A missing field has its default value, and enums are numbers."""

BYTES: Final = "bytes"
STRING: Final = "string"
BOOL: Final = "bool"
INT64: Final = "int64"
UINT64: Final = "uint64"
UINT32: Final = "uint32"


class Enum:
    """`names` are in the order of their numbers."""

    def __init__(self, name: str, *names: str) -> None:
        self.name = name
        self.names = names


class Message:
    """`name` includes the package. `fields` are in the order of their declaration, which JSON follows."""

    def __init__(self, name: str, *fields: Field) -> None:
        self.name = name
        self.fields = list(fields)


class Field(NamedTuple):
    """Of the fields with the same `oneof`, a message has at most one."""

    name: str
    number: int
    kind: str | Enum | Message
    is_repeated: bool = False
    oneof: str = ""
