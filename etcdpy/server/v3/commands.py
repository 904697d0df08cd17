"""The commands of etcd's v3 API that the log replicates, and the reads.

A command is replicated as a msgpack array. Its last element is its `Op`, which selects the function that executes it.
The numbers begin at 20, because the commands of v2 are in the same log. The leader checks a peer's command against
the annotations (`etcdpy/server/member/commands.py`).

Keys and values are `bytes`. A range begins at `key` and ends before `end`. If `end` is empty, the range is the single
key. If `end` is a zero byte, the range has no end. A lease is a signed 64-bit number, and 0 means none.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import Annotated, Any, Final, NamedTuple, TypeAlias

OPEN_END: Final = b"\0"
MAX_LEASE_TTL: Final = 9_000_000_000

from_row: Final[Any] = tuple.__new__
"""`from_row(Put, fields)` makes a command of all its fields. Its constructor is a Python function, and three times as
slow."""


class Op(IntEnum):
    RANGE = 20
    PUT = 21
    DELETE_RANGE = 22
    TXN = 23
    COMPACT = 24
    LEASE_GRANT = 25
    LEASE_REVOKE = 26
    LEASE_RENEW = 27
    LEASE_EXPIRE = 28
    ON_BEHALF = 29
    ALARM = 30
    AUTH_ENABLE = 31
    AUTH_DISABLE = 32
    USER_ADD = 33
    USER_DELETE = 34
    USER_CHANGE_PASSWORD = 35
    USER_GRANT_ROLE = 36
    USER_REVOKE_ROLE = 37
    ROLE_ADD = 38
    ROLE_DELETE = 39
    ROLE_GRANT_PERMISSION = 40
    ROLE_REVOKE_PERMISSION = 41
    ADMITTED = 42
    NEW_SECRET = 43
    USER_REPLACE_PASSWORD = 44
    LEASE_TIME = 45


FIRST_OP: Final = Op.RANGE


class SortOrder(IntEnum):
    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(IntEnum):
    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


class CompareResult(IntEnum):
    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


class CompareTarget(IntEnum):
    VERSION = 0
    CREATE = 1
    MOD = 2
    VALUE = 3
    LEASE = 4


def _is_sort_target(number: int) -> bool:
    return SortTarget.KEY <= number <= SortTarget.VALUE


def _is_lease_ttl(seconds: int) -> bool:
    return 0 <= seconds <= MAX_LEASE_TTL


def _has_fitting_operand(compare: Sequence[Any]) -> bool:
    _, _, target, _, operand = compare
    return isinstance(operand, bytes) is (target == CompareTarget.VALUE)


class Range(NamedTuple):
    """A read. The log contains it only within a transaction."""

    key: bytes
    end: bytes = b""
    limit: int = 0
    revision: int = 0
    sort_order: int = SortOrder.NONE
    sort_target: Annotated[int, _is_sort_target] = SortTarget.KEY
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0
    op: int = Op.RANGE


class Put(NamedTuple):
    """`ignore_value` keeps the value of the key, and `ignore_lease` its lease."""

    key: bytes
    value: bytes = b""
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    ignore_lease: bool = False
    op: int = Op.PUT


class DeleteRange(NamedTuple):
    key: bytes
    end: bytes = b""
    prev_kv: bool = False
    op: int = Op.DELETE_RANGE


class Compare(NamedTuple):
    """`operand` is `bytes` for the target VALUE, and otherwise a number."""

    key: bytes
    end: bytes
    target: int
    result: int
    operand: int | bytes


class Txn(NamedTuple):
    """Executes the operations of `success` if all comparisons hold, and otherwise those of `failure`. They may contain
    more transactions."""

    compares: Sequence[Annotated[Compare, _has_fitting_operand]]
    success: Sequence[Operation]
    failure: Sequence[Operation]
    op: int = Op.TXN


class Compact(NamedTuple):
    revision: int
    op: int = Op.COMPACT


class LeaseGrant(NamedTuple):
    """The member that proposes it chooses the id, and raises a short TTL to the minimum."""

    id: int
    ttl: Annotated[int, _is_lease_ttl]
    op: int = Op.LEASE_GRANT


class LeaseRevoke(NamedTuple):
    id: int
    op: int = Op.LEASE_REVOKE


class LeaseRenew(NamedTuple):
    """Renewals of many clients, in one command."""

    ids: Sequence[int]
    op: int = Op.LEASE_RENEW


class LeaseExpire(NamedTuple):
    """Proposed by the leader. A lease that was renewed in the meantime stays."""

    ids: Sequence[int]
    op: int = Op.LEASE_EXPIRE


class LeaseTime(NamedTuple):
    """Proposed by the leader. Clients could renew their leases up to `until_ns`, except for a time of `outage_ns`."""

    until_ns: int
    outage_ns: int
    op: int = Op.LEASE_TIME


class Caller(NamedTuple):
    """A user, and the revision of users and roles when the user was identified."""

    user: str
    auth_revision: int


class OnBehalf(NamedTuple):
    """A command of a client that has logged in."""

    caller: Caller
    command: ClientCommand
    op: int = Op.ON_BEHALF


class Admitted(NamedTuple):
    """Each command of a client, in a cluster of version 0.3 or later.

    While v2 has authentication and v3 has none, it is refused unless `v2_login` has the name and the `password_tag` of
    an administrator of v2. A command without this wrapper follows the rules of version 0.2, so that an old log gives
    its old results.
    """

    v2_login: Annotated[Sequence[str], lambda login: len(login) == 2] | None
    command: ClientCommand | OnBehalf
    op: int = Op.ADMITTED


class AlarmKind(IntEnum):
    NONE = 0
    NOSPACE = 1
    CORRUPT = 2


class Alarm(NamedTuple):
    """Raises or ends an alarm of a member. Without a member or a kind, it ends all of them."""

    raises: bool
    member: int
    kind: int
    op: int = Op.ALARM


class AuthEnable(NamedTuple):
    """`secret` signs the tokens of users."""

    secret: bytes
    op: int = Op.AUTH_ENABLE


class NewSecret(NamedTuple):
    """Replaces the secret with the number `replaces`, and ends all tokens. A repeated proposal changes nothing."""

    replaces: int
    secret: bytes
    op: int = Op.NEW_SECRET


class AuthDisable(NamedTuple):
    op: int = Op.AUTH_DISABLE


class UserAdd(NamedTuple):
    """Without a `password_hash`, the user can't log in with a password."""

    name: str
    password_hash: str
    op: int = Op.USER_ADD


class UserDelete(NamedTuple):
    name: str
    op: int = Op.USER_DELETE


class UserChangePassword(NamedTuple):
    """Also gives a password to a user without one. Only a cluster with members before version 0.4 uses it."""

    name: str
    password_hash: str
    op: int = Op.USER_CHANGE_PASSWORD


class UserReplacePassword(NamedTuple):
    """As in etcd, a user who was added without a password gets none."""

    name: str
    password_hash: str
    op: int = Op.USER_REPLACE_PASSWORD


class UserGrantRole(NamedTuple):
    name: str
    role: str
    op: int = Op.USER_GRANT_ROLE


class UserRevokeRole(NamedTuple):
    name: str
    role: str
    op: int = Op.USER_REVOKE_ROLE


class RoleAdd(NamedTuple):
    name: str
    op: int = Op.ROLE_ADD


class RoleDelete(NamedTuple):
    name: str
    op: int = Op.ROLE_DELETE


class PermissionKind(IntEnum):
    READ = 0
    WRITE = 1
    READWRITE = 2


class RoleGrantPermission(NamedTuple):
    name: str
    kind: int
    key: bytes
    end: bytes
    op: int = Op.ROLE_GRANT_PERMISSION


class RoleRevokePermission(NamedTuple):
    name: str
    key: bytes
    end: bytes
    op: int = Op.ROLE_REVOKE_PERMISSION


Operation: TypeAlias = Range | Put | DeleteRange | Txn
"""What a transaction may contain."""

NO_OPERATION: Final = DeleteRange(b"", op=int(Op.DELETE_RANGE))
"""Stands for an operation of a transaction that has no request, until `etcdpy.server.v3.checks` refuses it."""

AuthChange: TypeAlias = (
    AuthEnable
    | AuthDisable
    | UserAdd
    | UserDelete
    | UserChangePassword
    | UserReplacePassword
    | UserGrantRole
    | UserRevokeRole
    | RoleAdd
    | RoleDelete
    | RoleGrantPermission
    | RoleRevokePermission
)

ClientCommand: TypeAlias = (
    Put | DeleteRange | Txn | Compact | LeaseGrant | LeaseRevoke | LeaseRenew | Alarm | AuthChange
)

Command: TypeAlias = ClientCommand | LeaseExpire | LeaseTime | OnBehalf | Admitted | NewSecret
