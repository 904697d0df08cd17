"""The protobuf messages in etcd's WAL and `.snap` files, with the fields that an import needs."""

from __future__ import annotations

from typing import Any, Final

from etcdpy.base.protocol.kinds import BOOL, BYTES, INT64, UINT32, UINT64, Field, Message
from etcdpy.server.v3.grpc.codec import class_of


def _class(name: str, /, **fields: tuple[int, str]) -> Any:
    """Each field has its number and its kind. A nested message is `BYTES`."""
    return class_of(Message(f"etcdfiles.{name}", *(Field(field, *rest) for field, rest in fields.items())))


Record: Final = _class("Record", type=(1, INT64), crc=(2, UINT32), data=(3, BYTES))
Metadata: Final = _class("Metadata", member_id=(1, UINT64), cluster_id=(2, UINT64))
Entry: Final = _class("Entry", type=(1, INT64), term=(2, UINT64), index=(3, UINT64), data=(4, BYTES))
HardState: Final = _class("HardState", term=(1, UINT64), commit=(3, UINT64))
Mark: Final = _class("Mark", index=(1, UINT64), term=(2, UINT64))
ConfChange: Final = _class("ConfChange", type=(2, INT64), member_id=(3, UINT64), context=(4, BYTES))

SnapFile: Final = _class("SnapFile", crc=(1, UINT32), data=(2, BYTES))
Snapshot: Final = _class("Snapshot", v2_store=(1, BYTES), metadata=(2, BYTES))
SnapshotMetadata: Final = _class("SnapshotMetadata", index=(2, UINT64), term=(3, UINT64))

V2Request: Final = class_of(
    Message(
        "etcdfiles.V2Request",
        Field("method", 2, BYTES),
        Field("path", 3, BYTES),
        Field("value", 4, BYTES),
        Field("dir", 5, BOOL),
        Field("prev_value", 6, BYTES),
        Field("prev_index", 7, UINT64),
        Field("prev_exist", 8, BOOL, is_repeated=True),  # false and missing are different
        Field("expiration_ns", 9, INT64),
        Field("recursive", 12, BOOL),
        Field("time_ns", 15, INT64),
        Field("refresh", 17, BOOL),
    )
)
