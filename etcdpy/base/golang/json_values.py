"""Writes and parses JSON as Go does (Go 1.19: encoding/json).

Python's parser reads. Its errors are translated to Go's texts, because clients of `/v2/members` see them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import NamedTuple

from etcdpy.base.golang.json_string import quote
from etcdpy.base.golang.quote import quote as go_quote

Json = None | bool | int | float | str | Mapping[str, "Json"] | Sequence["Json"]


def dumps(value: Json) -> str:
    """Compact JSON, with keys in their given order. Recursive: `value` must not be deeply nested."""
    if isinstance(value, str):
        return quote(value)
    if isinstance(value, Mapping):
        return "{" + ",".join(f"{quote(name)}:{dumps(item)}" for name, item in value.items()) + "}"
    if isinstance(value, Sequence):
        return "[" + ",".join(map(dumps, value)) + "]"
    if isinstance(value, bool):
        return "true" if value else "false"
    return "null" if value is None else _number(value)


def _number(value: int | float) -> str:
    """Go uses no exponent between 1e-6 and 1e21, and no fraction for integral floats."""
    if isinstance(value, int):
        return str(value)
    text = repr(value)
    if 1e-6 <= abs(value) < 1e21:
        text = format(Decimal(text), "f")
    return text.removesuffix(".0")


# Reading


class JsonError(ValueError):
    """`str()` returns Go's error text."""


class Number(str):
    """The text of a number. As in Go, the type of the target decides how it is converted."""


class Object(NamedTuple):
    """The names and values of an object in their original order, including repeated names."""

    pairs: list[tuple[str, Parsed]]

    def field(self, name: str) -> list[Parsed]:
        """All values for a field of a struct, in order. Go ignores the case of names, and uses the last value."""
        return [value for key, value in self.pairs if key == name or key.casefold() == name.casefold()]


Parsed = None | bool | str | Number | Object | list["Parsed"]

_SPACE = re.compile(r"[ \t\r\n]*")
_SURROGATE = re.compile(r"[\ud800-\udfff]")
_STRING = re.compile(r'"(?:[^"\\]|\\.)*"', re.DOTALL)
_LITERALS = {"t": "true", "f": "false", "n": "null"}
_CONTEXTS = {
    "Expecting property name": "looking for beginning of object key string",
    "Illegal trailing comma before end of object": "looking for beginning of object key string",
    "Expecting ':'": "after object key",
    "Invalid control character": "in string literal",
    "Invalid \\": "in string escape code",
}
"""Go's words for Python's messages, by how these begin."""
_UNFINISHED = {
    re.compile(r"-(?![0-9])"): "in numeric literal",
    re.compile(r"(?<=[0-9])\.(?![0-9])"): "after decimal point in numeric literal",
    re.compile(r"(?<=[0-9])[eE][+-]?+(?![0-9])"): "in exponent of numeric literal",
    re.compile(r"(?<=\\)u[0-9a-fA-F]{0,3}+(?![0-9a-fA-F])"): "in \\u hexadecimal character escape",
}
"""Python reports the beginning of these pieces, and Go the character after them."""


def loads(data: bytes, *, only: bool = True) -> Parsed:
    """Parses `data`. With `only`, nothing may follow the value (Go: Unmarshal); without it, the rest is ignored (Go:
    Decoder). Raises `JsonError`."""
    text = _text(data)
    value, end = _value_at(text, _after_space(text, 0), is_stream=not only)
    if only and end < len(text):
        raise JsonError(f"invalid character {_quoted(text, end)} after top-level value")
    return value


def loads_each(data: bytes) -> Iterator[Parsed]:
    """Parses one value after the other. Raises `JsonError`."""
    text = _text(data)
    end = _after_space(text, 0)
    while end < len(text):
        value, end = _value_at(text, end, is_stream=True)
        yield value


def _text(data: bytes) -> str:
    return valid_text(data.decode("utf-8", "surrogateescape"))


def _value_at(text: str, start: int, *, is_stream: bool) -> tuple[Parsed, int]:
    """The value, and where the next one may begin."""
    try:
        value: Parsed
        value, end = _DECODER.raw_decode(text, start)
    except json.JSONDecodeError as error:
        at, context = _place_of(text, error)
        if is_stream and at >= len(text):
            raise JsonError("unexpected EOF") from None
        reason = f"invalid character {_quoted(text, at)} {context}" if context else "unexpected end of JSON input"
        raise JsonError(reason) from None
    except RecursionError:
        raise JsonError("exceeded max depth") from None
    return value, _after_space(text, end)


def as_text(value: Parsed) -> str:
    """A string, "" for null. Raises `JsonError` for anything else."""
    if value is None:
        return ""
    if not isinstance(value, str) or isinstance(value, Number):
        raise JsonError("a string was expected")
    return valid_text(value)


def valid_text(text: str) -> str:
    """As in Go, half a surrogate pair becomes U+FFFD."""
    return text if text.isascii() else _SURROGATE.sub("\ufffd", text)


def _no_constant(name: str) -> Parsed:
    raise JsonError(f"invalid character {name[0]!r} looking for beginning of value")  # NaN and Infinity


_DECODER = json.JSONDecoder(object_pairs_hook=Object, parse_int=Number, parse_float=Number, parse_constant=_no_constant)


def _after_space(text: str, at: int) -> int:
    if at == len(text) or text[at] > " ":
        return at
    match = _SPACE.match(text, at)
    return match.end() if match else at


def _quoted(text: str, at: int) -> str:
    """The character in single quotes. Go shows one byte, and a space at the end of the text."""
    char = chr(text[at].encode()[0]) if at < len(text) else " "
    return {"'": r"'\''", '"': "'\"'"}.get(char) or f"'{go_quote(char)[1:-1]}'"


def _place_of(text: str, error: json.JSONDecodeError) -> tuple[int, str]:
    """The position where Go finds the error, and Go's words for that place. There are none if the text just ends."""
    at, message = error.pos, error.msg
    context = next((_CONTEXTS[start] for start in _CONTEXTS if message.startswith(start)), "")
    if message.startswith(("Illegal trailing comma", "Invalid \\escape")):
        at = _after_space(text, at + 1)  # Python's position is that of the comma or backslash, Go's the next one
    if at >= len(text) or message.startswith("Unterminated string"):
        return len(text), ""
    if message == "Expecting value" or text[at] != "-":
        for pattern, words in _UNFINISHED.items():
            if match := pattern.match(text, at):
                return match.end(), words
    if message.startswith("Expecting ','"):
        return at, "after array element" if _is_in_array(text[:at]) else "after object key:value pair"
    if text[at] in _LITERALS and not context:
        literal = _LITERALS[text[at]]
        matching = next(i for i, char in enumerate(literal) if text[at + i : at + i + 1] != char)
        return at + matching, f"in literal {literal} (expecting {literal[matching]!r})"
    return at, context or "looking for beginning of value"


def _is_in_array(text: str) -> bool:
    """Whether the innermost container that is still open is an array."""
    depth = 0
    for char in reversed(_STRING.sub("", text)):
        depth += (char in "]}") - (char in "[{")
        if depth < 0:
            return char == "["
    return False
