"""Converts messages between dataclasses and JSON, and validates them by their type annotations.

Input is checked once, here, so any other exception in a handler is a bug. `Annotated[str, parse]` also runs `parse`,
which raises ValueError. For rolling upgrades, unknown fields are ignored, and missing ones take their default.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import MISSING, fields
from functools import cache
from types import NoneType
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeVar, get_args, get_origin, get_type_hints

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from etcdpy.agent.protocol.wire import Message
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import Entry, from_row, to_row

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

Typed = TypeVar("Typed", bound="DataclassInstance")


def encode(message: DataclassInstance) -> Message:
    """Convert a message to JSON values. Fields that are None are left out."""
    values = {field.name: getattr(message, field.name) for field in fields(message)}
    return {name: _encode(value) for name, value in values.items() if value is not None}


def _encode(value: object) -> object:
    if isinstance(value, x509.Certificate):
        return credentials.text_of(value)
    if isinstance(value, Entry):
        return list(to_row(value))
    if isinstance(value, list):
        return [_encode(item) for item in value]
    return value


def decode(kind: type[Typed], message: Message) -> Typed:
    """Validate a message. Raises ValueError with the name of the invalid field."""
    values = {}
    for field in fields(kind):
        if field.name in message:
            try:
                values[field.name] = _decode(_annotations(kind)[field.name], message[field.name])
            except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion) as error:
                raise ValueError(f"{field.name}: {error}") from None
        elif field.default is MISSING and field.default_factory is MISSING:
            raise ValueError(f"{field.name} is missing")
    return kind(**values)


_annotations: Final[Callable[[type], dict[str, Any]]] = cache(lambda kind: get_type_hints(kind, include_extras=True))


def _decode(annotation: Any, value: object) -> Any:
    if convert := _CONVERTERS.get(annotation):
        return convert(value)
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        plain, parse = arguments
        return parse(_decode(plain, value))
    if origin is list:
        return [_decode(arguments[0], item) for item in _expect(list, value)]
    if origin is dict:
        return {key: _decode(arguments[1], item) for key, item in _expect(dict, value).items()}
    if NoneType in arguments:
        return None if value is None else _decode(arguments[0], value)
    return _expect(annotation, value)


def _expect(kind: type, value: object) -> Any:
    """The error leaves out the value, which may be a secret."""
    if type(value) is not kind:
        raise ValueError(f"expected {kind.__name__}, got {type(value).__name__}")
    return value


def _number(value: Any) -> float:
    if type(value) in (int, float) and abs(value) <= sys.float_info.max:
        return float(value)
    raise ValueError("expected a finite number")


def _certificate(value: object) -> x509.Certificate:
    certificate = x509.load_pem_x509_certificate(_expect(str, value).encode())
    certificate.public_key()  # it is parsed lazily
    return certificate


_CONVERTERS: Final[dict[object, Callable[[object], object]]] = {
    float: _number,
    x509.Certificate: _certificate,
    Entry: from_row,
}
