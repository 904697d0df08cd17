"""The names and encodings in etcd's database, which are the same in 3.4, 3.5 and 3.6. DESIGN.md describes them."""

from __future__ import annotations

import struct
from typing import Any, Final

from google.protobuf import message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool

KEYS: Final = b"key"
META: Final = b"meta"
LEASES: Final = b"lease"
ALARMS: Final = b"alarm"
AUTH: Final = b"auth"
USERS: Final = b"authUsers"
ROLES: Final = b"authRoles"
MEMBERS: Final = b"members"
MEMBERSHIP: Final = (b"cluster", MEMBERS, b"members_removed")
V2: Final = b"etcdpy_v2"

SCHEDULED_COMPACTION: Final = b"scheduledCompactRev"
FINISHED_COMPACTION: Final = b"finishedCompactRev"
AUTH_ENABLED: Final = b"authEnabled"
AUTH_REVISION: Final = b"authRevision"

NUMBER: Final = struct.Struct(">q")
REVISION: Final = struct.Struct(">qcq")
"""A revision, SEPARATOR, and the number of a change within the revision."""
REVISION_BYTES: Final = 17
SEPARATOR: Final = b"_"
TOMBSTONE: Final = b"t"

_BYTES, _INT64, _BOOL = Field.TYPE_BYTES, Field.TYPE_INT64, Field.TYPE_BOOL
_MESSAGES: Final[dict[str, dict[str, Any]]] = {
    "KeyValue": {
        "key": _BYTES,
        "create_revision": _INT64,
        "mod_revision": _INT64,
        "version": _INT64,
        "value": _BYTES,
        "lease": _INT64,
    },
    "Lease": {"id": _INT64, "ttl": _INT64, "remaining_ttl": _INT64},
    "Alarm": {"member_id": Field.TYPE_UINT64, "kind": _INT64},
    "UserOptions": {"no_password": _BOOL},
    "User": {"name": _BYTES, "password": _BYTES, "roles": [_BYTES], "options": "UserOptions"},
    "Permission": {"kind": _INT64, "key": _BYTES, "range_end": _BYTES},
    "Role": {"name": _BYTES, "permissions": ["Permission"]},
}
"""The protobuf messages in the buckets. The fields are numbered from 1, and a list is a repeated field."""


def _message_classes() -> dict[str, Any]:
    file = FileDescriptorProto(name="buckets.proto", syntax="proto3")
    for message_name, fields in _MESSAGES.items():
        message = file.message_type.add(name=message_name)
        for number, (name, kind) in enumerate(fields.items(), 1):
            field = message.field.add(name=name, number=number, label=Field.LABEL_OPTIONAL)
            if isinstance(kind, list):
                field.label, (kind,) = Field.LABEL_REPEATED, kind
            if isinstance(kind, str):
                field.type, field.type_name = Field.TYPE_MESSAGE, kind
            else:
                field.type = kind
    return dict(message_factory.GetMessages([file], DescriptorPool()))


KeyValue, Lease, Alarm, User, Role = map(_message_classes().__getitem__, ("KeyValue", "Lease", "Alarm", "User", "Role"))
