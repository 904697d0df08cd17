"""Converts the fields of messages from and to JSON, as etcd's gateway does (Go: golang/protobuf 1.5, jsonpb).

Each kind of value decodes a parsed JSON value, and encodes a Python value. A number may be in quotes, and 64-bit
numbers always are in answers. Values that are zero are left out of answers. Requests may also have the forms that
etcd accepts since 3.6: base64 without padding or with the alphabet for URLs, and integers such as `1.0` and `1e3`.
"""

from __future__ import annotations

import binascii
import re
import string
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, Protocol

from etcdpy.base.golang.json_string import quote
from etcdpy.base.golang.json_values import JsonError, Number, Object, Parsed, loads, valid_text
from etcdpy.base.golang.quote import quote as go_quote
from etcdpy.base.protocol import kinds, messages
from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.v3.store.record import Record

ITEMS_AT_ONCE: Final = 1000

LEVELS: Final = 200
"""The limit for the levels of nested transactions. Valid ones have fewer."""

_BASE64_LETTERS: Final = string.ascii_letters + string.digits + "+/"
_SHORT_NUMBER: Final = re.compile(r"(-?[0-9]{1,40})(?:\.([0-9]{1,40}))?(?:[eE]([-+]?0?[0-9]{1,2}))?")


class Kind(Protocol):
    def decode(self, value: Parsed) -> Any:
        """Raises JsonError."""

    def encode(self, value: Any) -> str: ...


class Bytes:
    def decode(self, value: Parsed) -> bytes:
        if not isinstance(value, str) or isinstance(value, Number):
            raise _wrong_type(value, "[]uint8")
        text = value.replace("\r", "").replace("\n", "")
        if "+" not in text and "/" not in text:
            text = text.replace("-", "+").replace("_", "/")
        padded = text if text.endswith("=") else text + "=" * (-len(text) % 4)
        try:
            decoded = binascii.a2b_base64(padded, strict_mode=True)
        except ValueError:
            raise _base64_error(text) from None
        if len(padded) != (len(decoded) + 2) // 3 * 4:  # Python accepts too much padding
            raise _base64_error(text)
        return decoded

    def encode(self, value: bytes) -> str:
        return f'"{base64(value)}"'


class Text:
    def decode(self, value: Parsed) -> str:
        if not isinstance(value, str) or isinstance(value, Number):
            raise _wrong_type(value, "string")
        return valid_text(value)

    def encode(self, value: str) -> str:
        return quote(value)


class Boolean:
    def decode(self, value: Parsed) -> bool:
        if not isinstance(value, bool):
            raise _wrong_type(value, "bool")
        return value

    def encode(self, value: bool) -> str:
        return "true" if value else "false"


class Integer:
    def __init__(self, name: str, smallest: int, largest: int) -> None:
        self._name = name
        self._is_quoted = name.endswith("64")
        self._smallest = smallest
        self._largest = largest

    def decode(self, value: Parsed) -> int:
        if isinstance(value, str) and not isinstance(value, Number):
            value = loads(valid_text(value).encode())
            if value is None:
                return 0
        if not isinstance(value, Number):
            raise _wrong_type(value, self._name)
        number = _whole_number(value)
        if number is None or not self._smallest <= number <= self._largest:
            raise JsonError(f"json: cannot unmarshal number {value} into Go value of type {self._name}")
        return number

    def encode(self, value: int) -> str:
        return f'"{value}"' if self._is_quoted else str(value)


class Enumeration:
    """`names` are in the order of their numbers."""

    def __init__(self, name: str, *names: str) -> None:
        self._name = name
        self._names = names

    def decode(self, value: Parsed) -> int:
        if isinstance(value, str) and not isinstance(value, Number):
            if value not in self._names:
                raise JsonError(f"unknown value {go_quote(quote(value))} for enum {self._name}")
            return self._names.index(value)
        return ENUM_NUMBER.decode(value)

    def encode(self, value: int) -> str:
        return f'"{self._names[value]}"' if 0 <= value < len(self._names) else str(value)


class Repeated:
    def __init__(self, kind: Kind) -> None:
        self.kind = kind

    def decode(self, value: Parsed) -> list[Any]:
        if not isinstance(value, list):
            raise _wrong_type(value, "[]json.RawMessage")
        return [self.kind.decode(one) for one in value]

    def encode(self, value: Sequence[Any]) -> str:
        return f"[{','.join(map(self.kind.encode, value))}]"


class Field:
    """`prefix` is its name in an answer. Messages are also encoded when they are empty."""

    def __init__(self, order: int, name: str, kind: Kind) -> None:
        self.order = order
        self.name = name
        self.json_name = re.sub("_([a-z])", lambda match: match[1].upper(), name)
        self.prefix = f'"{name}":'
        self.kind = kind
        self.is_message = isinstance(kind, (Message, KeyValue))


class Message:
    """The fields in the order of their declaration. Of the fields in `alternatives`, a message has at most one: the
    last one counts."""

    def __init__(self, alternatives: tuple[str, ...] = (), **fields: Kind) -> None:
        self._alternatives = alternatives
        self._fields: list[Field] = []
        self._names: dict[str, Field] = {}
        for name, kind in fields.items():
            self.add(name, kind)

    def add(self, name: str, kind: Kind) -> None:
        """Messages can contain themselves, so some fields are added later."""
        field = Field(len(self._fields), name, kind)
        self._fields.append(field)
        self._names[name] = self._names[field.json_name] = field

    def decode(self, value: Parsed) -> Fields:
        """Accepts both forms of a name, such as `range_end` and `rangeEnd`. Ignores unknown names."""
        if value is None:
            return {}
        if not isinstance(value, Object):
            raise _wrong_type(value, "map[string]json.RawMessage")
        given = dict(value.pairs)
        found: Fields = {}
        orders = {self._names[name].order for name in given if name in self._names}
        for order in sorted(orders):
            field = self._fields[order]
            one = given.get(field.json_name, given.get(field.name))
            if one is not None:
                if field.name in self._alternatives:
                    for other in self._alternatives:
                        found.pop(other, None)
                found[field.name] = field.kind.decode(one)
        return found

    def encode(self, value: Mapping[str, Any]) -> str:
        parts = []
        for field in self._fields:
            one = value.get(field.name)
            if one or (one is not None and field.is_message):
                parts.append(field.prefix + field.kind.encode(one))
        return f"{{{','.join(parts)}}}"

    def slices(self, value: Mapping[str, Any]) -> Iterator[str]:
        """The same text in parts, with long lists divided."""
        separator = ""
        yield "{"
        for field in self._fields:
            one, kind = value.get(field.name), field.kind
            if one and isinstance(kind, Repeated):
                for first in range(0, len(one), ITEMS_AT_ONCE):
                    items = ",".join([kind.kind.encode(item) for item in one[first : first + ITEMS_AT_ONCE]])
                    yield f",{items}" if first else f"{separator}{field.prefix}[{items}"
                yield "]"
            elif one or (one is not None and field.is_message):
                yield separator + field.prefix + kind.encode(one)
            else:
                continue
            separator = ","
        yield "}"


class KeyValue:
    """A record of the store. Only responses have them."""

    def decode(self, value: Parsed) -> Any:
        raise JsonError("a request has no key-value pairs")

    def encode(self, value: Record) -> str:
        return key_value(value, True)


class Nested:
    """A message that can contain itself. Its levels are limited, because compiled functions don't notice when the stack
    is full."""

    def __init__(self, message: Message, levels: int) -> None:
        self._message = message
        self._levels = levels

    def decode(self, value: Parsed) -> Fields:
        if not self._levels:
            raise JsonError("exceeded max depth")
        self._levels -= 1
        try:
            return self._message.decode(value)
        finally:
            self._levels += 1

    def encode(self, value: Mapping[str, Any]) -> str:
        return self._message.encode(value)


BYTES: Final = Bytes()
TEXT: Final = Text()
BOOLEAN: Final = Boolean()
ENUM_NUMBER: Final = Integer("protoreflect.EnumNumber", -(1 << 31), (1 << 31) - 1)
UINT32: Final = Integer("uint32", 0, (1 << 32) - 1)
INT64: Final = Integer("int64", -(1 << 63), (1 << 63) - 1)
UINT64: Final = Integer("uint64", 0, (1 << 64) - 1)


_SCALARS: Final[dict[str, Kind]] = {
    kinds.BYTES: BYTES,
    kinds.STRING: TEXT,
    kinds.BOOL: BOOLEAN,
    kinds.INT64: INT64,
    kinds.UINT64: UINT64,
    kinds.UINT32: UINT32,
}
_CODECS: Final[dict[kinds.Message, Message]] = {}


def codec_of(message: kinds.Message) -> Message:
    codec = _CODECS.get(message)
    if codec is None:
        codec = _CODECS[message] = Message(tuple([field.name for field in message.fields if field.oneof]))
        for field in message.fields:
            kind = _kind_of(field.kind)
            codec.add(field.name, Repeated(kind) if field.is_repeated else kind)
    return codec


def _kind_of(kind: str | kinds.Enum | kinds.Message) -> Kind:
    if isinstance(kind, str):
        return _SCALARS[kind]
    if isinstance(kind, kinds.Enum):
        return Enumeration(kind.name, *kind.names)
    if kind is messages.KEY_VALUE:
        return KeyValue()
    return Nested(codec_of(kind), LEVELS) if kind is messages.TXN_REQUEST else codec_of(kind)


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


def base64(value: bytes) -> str:
    return binascii.b2a_base64(value, newline=False).decode("ascii")


def _whole_number(text: str) -> int | None:
    """The exact value of a JSON number. None if it has a fraction, or is far too long for 64 bits."""
    parts = _SHORT_NUMBER.fullmatch(text)
    if parts is None:
        return None
    whole, fraction, exponent = parts.groups("")
    shift = int(exponent or "0") - len(fraction)
    number, rest = divmod(int(whole + fraction + "0" * shift), int("1" + "0" * -shift))
    return None if rest else number


def _wrong_type(value: Parsed, wanted: str) -> JsonError:
    match value:
        case bool():
            found = "bool"
        case Number():
            found = "number"
        case str():
            found = "string"
        case list():
            found = "array"
        case _:
            found = "object"
    return JsonError(f"json: cannot unmarshal {found} into Go value of type {wanted}")


def _base64_error(text: str) -> JsonError:
    """Names the position where Go's decoder finds the error."""
    at = len(text) - len(text.lstrip(_BASE64_LETTERS))
    padding = "=" * (4 - at % 4)
    if at == len(text):
        at -= at % 4
    elif len(padding) <= 2 and (text.startswith(padding, at) or text[at:] == "="):
        at = min(at + len(padding), len(text))
    return JsonError(f"illegal base64 data at input byte {at}")
