"""Converts any message of the schema from and to protobuf, with the `protobuf` package."""

from __future__ import annotations

from typing import Any, Final

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import DecodeError

from etcdpy.v3.errors import INVALID_ARGUMENT, ErrorKind, RequestError
from etcdpy.v3.schema.kinds import Enum, Field, Fields, Message
from etcdpy.v3.schema.messages import KEY_VALUE
from etcdpy.v3.store.record import Record

MAX_VALUES: Final = 50_000
"""The limit for the elements of all repeated fields of a request. Two bytes are enough for one, and each costs time."""

_INTERNAL: Final = 13
_TOO_MANY_VALUES: Final = ErrorKind(INVALID_ARGUMENT, f"etcdserver: request has more than {MAX_VALUES} repeated values")
_FieldDescription: Final = descriptor_pb2.FieldDescriptorProto

_classes: Final[dict[Message, Any]] = {}


def decode(message: Message, data: bytes) -> Fields:
    """Unknown fields are ignored. Raises RequestError."""
    try:
        parsed = class_of(message).FromString(data)
    except DecodeError as error:
        raise RequestError(ErrorKind(_INTERNAL, f"grpc: error unmarshalling request: {error}")) from None
    return _Converter().fields_of(parsed)


def encode(message: Message, fields: Fields) -> bytes:
    given = {name: _key_value(value) if type(value) is Record else value for name, value in fields.items()}
    data: bytes = class_of(message)(**given).SerializeToString()
    return data


def _key_value(record: Record) -> Fields:
    return {field.name: getattr(record, field.name) for field in KEY_VALUE.fields}


class _Converter:
    def __init__(self) -> None:
        self._values = 0

    def fields_of(self, parsed: Any) -> Fields:
        fields: Fields = {}
        for field, value in parsed.ListFields():
            if not field.is_repeated:
                fields[field.name] = self.fields_of(value) if field.message_type else value
                continue
            self._values += len(value)
            if self._values > MAX_VALUES:
                raise RequestError(_TOO_MANY_VALUES)
            fields[field.name] = [self.fields_of(one) for one in value] if field.message_type else list(value)
        return fields


def class_of(message: Message) -> Any:
    """The message's class in the `protobuf` package. It has a pool of its own, so a program may also import the
    generated modules of a client."""
    found = _classes.get(message)
    if found is None:
        file = descriptor_pb2.FileDescriptorProto(name="etcd.proto", syntax="proto3")
        _describe(message, file, set())
        pool = descriptor_pool.DescriptorPool()
        pool.Add(file)
        found = _classes[message] = message_factory.GetMessageClass(pool.FindMessageTypeByName(_name_of(message)))
    return found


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
    """On the wire, an enum is an int32."""
    kind = field.kind
    name = "message" if isinstance(kind, Message) else "int32" if isinstance(kind, Enum) else kind
    return _FieldDescription.Type.Value(f"TYPE_{name.upper()}")


def _name_of(message: Message) -> str:
    return message.name.rpartition(".")[2]
