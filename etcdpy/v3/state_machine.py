"""Applies the commands of the v3 API to its replicated state: the versioned store, the users, and the alarms.

The order of the checks is etcd's (3.5, etcdserver/apply.go and apply_auth.go): first the alarms, then the permission of
the user, and then what the store knows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, TypeAlias

import msgpack

from cluster.state_machine import UnknownCommand
from etcdpy.v3.auth.model import AuthState
from etcdpy.v3.commands import AlarmKind, Caller, Op, PermissionKind, from_row
from etcdpy.v3.errors import CORRUPT, EMPTY_USER, NO_SPACE, RequestError
from etcdpy.v3.store import snapshot
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.store import Store

Result: TypeAlias = Any
"""The result of the operation, or a RequestError."""

_Operation: TypeAlias = Callable[[Sequence[Any], int], Result]

# Plain numbers, because each use of an enum's member needs a lookup.
_ADMITTED: Final = int(Op.ADMITTED)
_ON_BEHALF: Final = int(Op.ON_BEHALF)
_RANGE: Final = int(Op.RANGE)
_PUT: Final = int(Op.PUT)
_DELETE_RANGE: Final = int(Op.DELETE_RANGE)
_TXN: Final = int(Op.TXN)
_LEASE_REVOKE: Final = int(Op.LEASE_REVOKE)
_READ: Final = int(PermissionKind.READ)
_WRITE: Final = int(PermissionKind.WRITE)

_KEY_OPERATIONS: Final = frozenset((Op.PUT, Op.DELETE_RANGE, Op.TXN))
_WITH_SPACE: Final = frozenset((Op.PUT, Op.TXN, Op.LEASE_GRANT))
"""These commands may need more space."""
_WITHOUT_CORRUPTION: Final = _KEY_OPERATIONS | {Op.COMPACT, Op.LEASE_GRANT, Op.LEASE_REVOKE}
_OF_ADMINISTRATORS: Final = frozenset((Op.COMPACT, Op.ALARM, Op.AUTH_ENABLE))
_OF_USERS: Final = frozenset((Op.LEASE_GRANT, Op.LEASE_REVOKE))


class VersionedStateMachine:
    """`alarms` has pairs of a member's id and an `AlarmKind`. In a restored backup, `is_stopped` is true until the
    first command: then the deadlines of leases are only the time that was left."""

    def __init__(self) -> None:
        self.store = Store()
        self.auth = AuthState()
        self.alarms: set[tuple[int, int]] = set()
        self.is_stopped = False
        self._operations: dict[int, _Operation] = {
            Op.PUT: lambda command, _: self.store.put(command),
            Op.DELETE_RANGE: lambda command, _: self.store.delete_range(command),
            Op.TXN: lambda command, _: self.store.txn(command),
            Op.COMPACT: lambda command, _: self.store.compact(command[0]),
            Op.LEASE_GRANT: lambda command, now_ns: self.store.grant_lease(command[0], command[1], now_ns),
            Op.LEASE_REVOKE: lambda command, _: self.store.revoke_lease(command[0]),
            Op.LEASE_RENEW: lambda command, now_ns: self.store.renew_leases(command[0], now_ns),
            Op.LEASE_EXPIRE: lambda command, now_ns: self.store.expire_leases(command[0], now_ns),
            Op.ALARM: lambda command, _: self._change_alarms(*command[:-1]),
            Op.NEW_SECRET: lambda command, _: self.auth.replace_secret(command[0], command[1]),
        }
        self._admitted_operations: dict[int, _Operation] = {
            **self._operations,
            Op.TXN: lambda command, _: self.store.begin_txn(command),
            Op.AUTH_ENABLE: lambda command, _: self.auth.enable(command[0]),
        }

    @property
    def is_empty(self) -> bool:
        """Whether there was no command yet. Then snapshots don't mention this state, and older versions can read
        them."""
        keys = self.store.keys
        is_unused = keys.revision == 1 and keys.compacted < 0 and not len(keys.leases)
        return is_unused and self.auth.revision == 1 and not self.alarms

    def alarm_names(self) -> list[str]:
        return [alarm_name(kind) for _, kind in sorted(self.alarms)]

    def apply_one(self, command: Sequence[Any], now_ns: int) -> Result:
        """`now_ns` is the cluster's time. Raises UnknownCommand for a command of a newer program."""
        if self.is_stopped:
            self.is_stopped = False
            self.store.keys.leases.shift(now_ns)
        caller, is_admitted = None, command[-1] == _ADMITTED
        if is_admitted:  # `etcdpy/member/state_machine.py` has checked its login
            command = command[1]
        if command[-1] == _ON_BEHALF:
            caller, command = from_row(Caller, command[0]), command[1]
        try:
            return self._apply(command, now_ns, caller, is_admitted)
        except RequestError as refusal:
            return refusal.with_traceback(None)  # a traceback would keep the objects of this call in memory

    def _apply(self, command: Sequence[Any], now_ns: int, caller: Caller | None, is_admitted: bool) -> Result:
        op = command[-1]
        if self.alarms:
            self._check_alarms(command)
        operation = (self._admitted_operations if is_admitted else self._operations).get(op)
        if operation is not None:
            if self.auth.enabled:
                if is_admitted:
                    self._check_caller(op, caller)
                check(self, command, caller)
            return operation(command, now_ns)
        if op not in Op.__members__.values():
            raise UnknownCommand(f"unknown command {op!r}")
        self.auth.check_administrator(caller)
        return self.auth.change(command)

    def _check_caller(self, op: int, caller: Caller | None) -> None:
        """Version 0.2 checked this only before it proposed a command."""
        if op in _OF_ADMINISTRATORS:
            self.auth.check_administrator(caller)
        elif caller is None and op in _OF_USERS:
            raise RequestError(EMPTY_USER)

    def _check_alarms(self, command: Sequence[Any]) -> None:
        kinds = {kind for _, kind in self.alarms}
        if AlarmKind.CORRUPT in kinds and command[-1] in _WITHOUT_CORRUPTION:
            raise RequestError(CORRUPT)
        if AlarmKind.NOSPACE in kinds and command[-1] in _WITH_SPACE and (command[-1] != Op.TXN or has_put(command)):
            raise RequestError(NO_SPACE)

    def _change_alarms(self, raises: bool, member: int, kind: int) -> list[tuple[int, int]]:
        """Returns the alarms that were raised, or have ended. Member 0 ends the alarm for all members."""
        if raises:
            changed = {(member, kind)} if kind else set()
            self.alarms |= changed
        else:
            changed = {one for one in self.alarms if member in (0, one[0]) and one[1] == kind}
            self.alarms -= changed
        return sorted(changed)

    # Snapshots

    def clear(self) -> None:
        if not self.is_empty:
            self.store.restore(Keyspace())
            self.auth.restore(AuthState().as_value())
            self.alarms = set()
            self.is_stopped = False

    def begin_again(self, saved_ns: int, step: int) -> None:
        """Prepares the state of a backup for a new cluster. `saved_ns` is the time of the backup, and the revision
        rises by `step`, also in an unused store: clients may have used it after the backup."""
        self.store.begin_again(step)
        self.store.keys.leases.shift(0 if self.is_stopped else -saved_ns)
        self.is_stopped = True
        self.auth.restore(self.auth.without_secret().as_value())

    def dump(self) -> Iterator[bytes]:
        yield self._packed(self.auth)

    def dump_backup(self) -> Iterator[bytes]:
        """Like `dump`, without the secret that signs tokens."""
        yield self._packed(self.auth.without_secret())

    def _packed(self, auth: AuthState) -> bytes:
        value = auth.as_value(), sorted(self.alarms), self.is_stopped
        packed: bytes = msgpack.packb(value, unicode_errors="surrogateescape")
        return packed

    def load(self, pieces: Iterable[bytes]) -> None:
        value = msgpack.unpackb(b"".join(pieces), unicode_errors="surrogateescape", use_list=False)
        auth, alarms, self.is_stopped = value
        self.alarms = set(alarms)
        self.auth.restore(auth)

    def dump_store(self) -> Iterator[bytes]:
        return snapshot.dump(self.store.keys)

    def load_store(self, pieces: Iterable[bytes]) -> None:
        self.store.restore(snapshot.load(pieces))


def alarm_name(kind: int) -> str:
    """Clients can raise alarms of unknown kinds."""
    return AlarmKind(kind).name if kind in list(AlarmKind) else str(kind)


def has_put(txn: Sequence[Any]) -> bool:
    """Whether one of the branches may put a key."""
    operations = (*txn[1], *txn[2])
    return any(one[-1] == Op.PUT or (one[-1] == Op.TXN and has_put(one)) for one in operations)


def check(machine: VersionedStateMachine, command: Sequence[Any], caller: Caller | None) -> None:
    """Raises RequestError unless the caller may execute this command. The commands that are not listed here come from
    the members themselves, or were checked before they were proposed."""
    auth = machine.auth
    op: int = command[-1]
    if op == _PUT:
        auth.check(caller, command[0], b"", _WRITE)
        check_lease(machine, command[2], caller, _WRITE)
        if command[3]:
            auth.check(caller, command[0], b"", _READ)
    elif op == _DELETE_RANGE:
        auth.check(caller, command[0], command[1], _WRITE)
        if command[2]:
            auth.check(caller, command[0], command[1], _READ)
    elif op == _RANGE:
        auth.check(caller, command[0], command[1], _READ)
    elif op == _TXN:
        _check_txn(machine, command, caller)
    elif op == _LEASE_REVOKE:
        check_lease(machine, command[0], caller, _WRITE)


def _check_txn(machine: VersionedStateMachine, txn: Sequence[Any], caller: Caller | None) -> None:
    for compare in txn[0]:
        machine.auth.check(caller, compare[0], compare[1], _READ)
    for operation in (*txn[1], *txn[2]):
        check(machine, operation, caller)


def check_lease(machine: VersionedStateMachine, id: int, caller: Caller | None, kind: int) -> None:
    """Raises RequestError unless the caller may read or write all keys of the lease. Whoever uses a lease must be
    allowed to write them, because they are deleted with it."""
    if not machine.auth.enabled or (caller is not None and machine.auth.is_administrator(caller.user)):
        return
    lease = machine.store.keys.leases.get(id)
    if lease is not None:
        machine.auth.check_keys(caller, lease.first_key_from, kind)
