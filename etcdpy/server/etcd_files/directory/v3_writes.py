"""Applies the v3 requests that are in etcd's log, but not yet in its database, as etcd does at its start.

etcd saves the database only every 100 ms. And even after a clean stop, the database of etcd 3.4 has the index of the
last change of a key, not that of the last entry. A request that etcd has refused is in the log, too, and is refused
again.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable
from typing import Any, Final

import bcrypt

from etcdpy.base.protocol import messages
from etcdpy.base.protocol.kinds import BYTES, STRING, UINT64, Field, Fields, Message
from etcdpy.server.etcd_files.directory.files import CannotImport
from etcdpy.server.v3 import commands
from etcdpy.server.v3.errors import DENIED, EMPTY_USER, INVALID_AUTH_MANAGEMENT, OLD_AUTH_REVISION, RequestError
from etcdpy.server.v3.grpc.codec import decode
from etcdpy.server.v3.rpc.kv_requests import delete_range_of, put_of, txn_of
from etcdpy.server.v3.state_machine import VersionedStateMachine

START_ETCD: Final = "Start etcd once more, write any key, and stop it with SIGTERM"

_SHORTEST_TTL: Final = 2
_BCRYPT_COST: Final = 10
_BCRYPT_BYTES: Final = 72
_ACTIVATE: Final = 1


def _password_hash(request: Fields) -> str:
    """etcd 3.4 has the password itself in its log."""
    if request.get("options", {}).get("no_password"):
        return ""
    if request.get("hashedPassword"):
        return base64.b64decode(request["hashedPassword"]).decode()
    password = request.get("password", "").encode("utf-8", "surrogateescape")
    return bcrypt.hashpw(password[:_BCRYPT_BYTES], bcrypt.gensalt(_BCRYPT_COST)).decode()


def _alarm(request: Fields) -> commands.Alarm | None:
    if not request.get("action"):  # only lists them
        return None
    return commands.Alarm(request["action"] == _ACTIVATE, request.get("memberID", 0), request.get("alarm", 0))


def _grant_permission(request: Fields) -> commands.RoleGrantPermission:
    given = request.get("perm", {}).get
    name = request.get("name", "")
    return commands.RoleGrantPermission(name, given("permType", 0), given("key", b""), given("range_end", b""))


def _revoke_permission(request: Fields) -> commands.RoleRevokePermission:
    given = request.get
    return commands.RoleRevokePermission(given("role", ""), given("key", b""), given("range_end", b""))


def _names(command: Callable[..., Any], *fields: str) -> Callable[[Fields], Any]:
    return lambda request: command(*(request.get(field, "") for field in fields))


def _with_password(command: Callable[[str, str], Any]) -> Callable[[Fields], Any]:
    return lambda request: command(request.get("name", ""), _password_hash(request))


_WRITES: Final[dict[int, tuple[Message, Callable[[Fields], Any]]]] = {
    4: (messages.PUT_REQUEST, put_of),
    5: (messages.DELETE_RANGE_REQUEST, delete_range_of),
    6: (messages.TXN_REQUEST, txn_of),
    7: (messages.COMPACTION_REQUEST, lambda request: commands.Compact(request.get("revision", 0))),
    8: (
        messages.LEASE_GRANT_REQUEST,
        lambda request: commands.LeaseGrant(request.get("ID", 0), max(request.get("TTL", 0), _SHORTEST_TTL)),
    ),
    9: (messages.LEASE_REVOKE_REQUEST, lambda request: commands.LeaseRevoke(request.get("ID", 0))),
    10: (messages.ALARM_REQUEST, _alarm),
    1000: (messages.AUTH_ENABLE_REQUEST, lambda _: commands.AuthEnable(b"")),
    1011: (messages.AUTH_DISABLE_REQUEST, lambda _: commands.AuthDisable()),
    1100: (messages.AUTH_USER_ADD_REQUEST, _with_password(commands.UserAdd)),
    1101: (messages.AUTH_USER_DELETE_REQUEST, _names(commands.UserDelete, "name")),
    1103: (messages.AUTH_USER_CHANGE_PASSWORD_REQUEST, _with_password(commands.UserChangePassword)),
    1104: (messages.AUTH_USER_GRANT_ROLE_REQUEST, _names(commands.UserGrantRole, "user", "role")),
    1105: (messages.AUTH_USER_REVOKE_ROLE_REQUEST, _names(commands.UserRevokeRole, "name", "role")),
    1200: (messages.AUTH_ROLE_ADD_REQUEST, _names(commands.RoleAdd, "name")),
    1201: (messages.AUTH_ROLE_DELETE_REQUEST, _names(commands.RoleDelete, "role")),
    1203: (messages.AUTH_ROLE_GRANT_PERMISSION_REQUEST, _grant_permission),
    1204: (messages.AUTH_ROLE_REVOKE_PERMISSION_REQUEST, _revoke_permission),
}
"""The fields of etcd's `InternalRaftRequest` that change the v3 state: the request, and how it becomes a command."""

_HEADER: Final = Message("etcdfiles.Header", Field("username", 2, STRING), Field("auth_revision", 3, UINT64))
_REQUEST: Final = Message(
    "etcdfiles.InternalRaftRequest",
    Field("header", 100, _HEADER),
    *(Field(f"field_{number}", number, BYTES, oneof="request") for number in _WRITES),
)


def apply_writes(machine: VersionedStateMachine, entries: Iterable[Any]) -> None:
    """`entries` have v3 requests. Leases stay stopped. Raises CannotImport."""
    for entry in entries:
        try:
            _apply(machine, entry.data)
        except RequestError as error:
            raise CannotImport(
                f"entry {entry.index} of etcd's WAL is not yet in its database, and only etcd can tell its result"
                f" ({error}). {START_ETCD}"
            ) from None
    machine.is_stopped = not machine.is_empty


def _apply(machine: VersionedStateMachine, data: bytes) -> None:
    """Raises RequestError if etcd's result may be another one."""
    request = decode(_REQUEST, data, len(data))
    header = request.pop("header", {})
    for name, content in request.items():
        message, command_of = _WRITES[int(name.removeprefix("field_"))]
        command = command_of(decode(message, content, len(content) + 1))
        if command is None:
            return
        if isinstance(command, commands.UserChangePassword) and _has_no_password(machine, command.name):
            command = command._replace(password_hash="")
        caller = commands.Caller(header.get("username", ""), header.get("auth_revision", 0))
        result = machine.apply_one(commands.OnBehalf(caller, command) if caller.user else command, 0)
        if isinstance(result, RequestError) and _depends_on_version(command, result):
            raise result


def _has_no_password(machine: VersionedStateMachine, name: str) -> bool:
    """In etcd, such a user never gets one."""
    return name in machine.auth.users and not machine.auth.users[name].password_hash


def _depends_on_version(command: Any, refusal: RequestError) -> bool:
    """Older releases of etcd check fewer permissions for leases and in transactions, grant any range of keys, and
    count changes otherwise."""
    if refusal.kind == INVALID_AUTH_MANAGEMENT:
        return isinstance(command, commands.RoleGrantPermission)
    if refusal.kind in (DENIED, EMPTY_USER):
        return isinstance(command, (commands.Txn, commands.LeaseRevoke))
    return refusal.kind == OLD_AUTH_REVISION
