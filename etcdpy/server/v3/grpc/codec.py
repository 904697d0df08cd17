"""Converts any message of the schema from and to protobuf, with the `protobuf` package."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any, Final

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import DecodeError

from etcdpy.base.protocol.kinds import BYTES, STRING, Enum, Field, Fields, Message
from etcdpy.base.protocol.messages import KEY_VALUE
from etcdpy.server.v3.grpc.inspection import by_number, inspect, undecodable
from etcdpy.server.v3.store.record import Record

VALUES_AT_ONCE: Final = 1000

_FieldDescription: Final = descriptor_pb2.FieldDescriptorProto


def decode(message: Message, data: bytes, max_values: int) -> Fields:
    """Unknown fields are ignored, but count as values (see `inspect`). Raises RequestError."""
    inspect(message, data, max_values)
    try:
        return _fields_of(message, class_of(message).FromString(data))
    except DecodeError as error:
        raise undecodable(str(error)) from None


def encode(message: Message, fields: Fields) -> bytes:
    data: bytes = class_of(message)(**_plain(fields)).SerializeToString()
    return data


def slices_of(fields: Fields) -> Iterator[Fields]:
    """Messages with short lists. Their encodings, one after the other, are an encoding of `fields`."""
    long = {name: value for name, value in fields.items() if isinstance(value, list) and len(value) > VALUES_AT_ONCE}
    yield {name: value for name, value in fields.items() if name not in long}
    for name, values in long.items():
        for first in range(0, len(values), VALUES_AT_ONCE):
            yield {name: values[first : first + VALUES_AT_ONCE]}


def _plain(value: Any) -> Any:
    """Converts what the `protobuf` package doesn't take: records, and strings, which are bytes for it."""
    if isinstance(value, dict):
        return {name: one if type(one) is int else _plain(one) for name, one in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(one) for one in value]
    if isinstance(value, Record):
        return {field.name: getattr(value, field.name) for field in KEY_VALUE.fields}
    return value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value


def _fields_of(message: Message, parsed: Any) -> Fields:
    known = by_number(message)
    fields: Fields = {}
    for description, value in parsed.ListFields():
        field = known[description.number]
        fields[field.name] = [_value_of(field, one) for one in value] if field.is_repeated else _value_of(field, value)
    return fields


def _value_of(field: Field, value: Any) -> Any:
    if isinstance(field.kind, Message):
        return _fields_of(field.kind, value)
    return value.decode("utf-8", "surrogateescape") if field.kind == STRING else value


@cache
def class_of(message: Message) -> Any:
    """The message's class in the `protobuf` package. It has a pool of its own, so a program may also import the
    generated modules of a client."""
    return _classes_within(message)[_name_of(message)]


@cache
def _classes_within(message: Message) -> dict[str, Any]:
    """The package refers only weakly to the classes of nested messages. Unless they are kept, each becomes garbage,
    and is built again after the next collection."""
    file = descriptor_pb2.FileDescriptorProto(name="etcd.proto", syntax="proto3")
    _describe(message, file, set())
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClassesForFiles([file.name], pool)


def _describe(message: Message, file: descriptor_pb2.FileDescriptorProto, described: set[Message]) -> None:
    """Adds the message to the file, with all messages that it contains."""
    described.add(message)
    description = file.message_type.add(name=_name_of(message))
    oneofs = list(dict.fromkeys(field.oneof for field in message.fields if field.oneof))
    for oneof in oneofs:
        description.oneof_decl.add(name=oneof)
    for field in message.fields:
        label = _FieldDescription.LABEL_REPEATED if field.is_repeated else _FieldDescription.LABEL_OPTIONAL
        added = description.field.add(name=field.name, number=field.number, label=label, type=_type_of(field))
        if field.oneof:
            added.oneof_index = oneofs.index(field.oneof)
        if isinstance(field.kind, Message):
            added.type_name = _name_of(field.kind)
            if field.kind not in described:
                _describe(field.kind, file, described)


def _type_of(field: Field) -> Any:
    """An enum is an int32. A string is bytes, because etcd doesn't require UTF-8, for example in a password."""
    kind = BYTES if field.kind == STRING else field.kind
    name = "message" if isinstance(kind, Message) else "int32" if isinstance(kind, Enum) else kind
    return _FieldDescription.Type.Value(f"TYPE_{name.upper()}")


def _name_of(message: Message) -> str:
    return message.name.rpartition(".")[2]
