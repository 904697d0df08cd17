"""Applies the commands of the v3 API to its replicated state: the versioned store, the users, and the alarms.

The order of the checks is etcd's (3.5, etcdserver/apply.go and apply_auth.go): first the alarms, then the permission of
the user, and then what the store knows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from time import perf_counter
from typing import Any, Final, NamedTuple, TypeAlias, get_args

import msgpack

from cluster.members.cluster_version import Version
from etcdpy.server.histogram import RANGE_BUCKETS, Histogram
from etcdpy.server.revision_jump import Jump
from etcdpy.server.v3.auth.model import AuthState
from etcdpy.server.v3.commands import Alarm, AlarmKind, AuthChange, Caller, DeleteRange, Op, PermissionKind, Put, Txn
from etcdpy.server.v3.errors import CORRUPT, EMPTY_USER, NO_SPACE, RequestError
from etcdpy.server.v3.store import snapshot
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.leases import Lease
from etcdpy.server.v3.store.store import Store

Result: TypeAlias = Any
"""The store's result for keys and renewals, `Applied` for other commands, or a RequestError."""

SUB_REVISIONS_SINCE: Final = Version(0, 5)
"""The snapshots of older members lose the sub-revisions of compacted versions."""
PROLONGS_SINCE: Final = Version(0, 4)
"""From this version of the cluster on, a new term prolongs the leases."""

COUNTS_TIME_SINCE: Final = Version(0, 5)
"""From this version on, leases get back the time in which nobody could renew them."""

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
_OF_ADMINISTRATORS: Final = frozenset((Op.COMPACT, Op.ALARM))
_AUTH_CHANGES: Final = frozenset(change._field_defaults["op"] for change in get_args(AuthChange))
_OF_USERS: Final = frozenset((Op.LEASE_GRANT, Op.LEASE_REVOKE))


class Applied(NamedTuple):
    """`revision` is the store's, directly after the command. When the response is made, other commands of the same log
    entry may have raised it. `value` is the new lease, or the alarms that have changed."""

    revision: int
    value: Any


def needs_space(command: Any) -> bool:
    return command.op in _WITH_SPACE and (command.op != Op.TXN or has_put(command))


class VersionedStateMachine:
    """`alarms` has pairs of a member's id and an `AlarmKind`. In a restored backup, `is_stopped` is true until the
    first command: then the deadlines of leases are only the time that was left. `on_expiry` gets each lease that
    expires, still with its keys, and the time. It must change nothing.

    For metrics, `applied` and `refused` have the time that the commands of each `Op` took."""

    def __init__(self) -> None:
        self.store = Store()
        self.auth = AuthState()
        self.alarms: set[tuple[int, int]] = set()
        self.is_stopped = False
        self.fallback_revision = 0  # not 0 while the jump of a restore is incomplete (`revision_jump.py`)
        self.on_expiry: Callable[[Lease, int], None] = lambda lease, now_ns: None
        self.applied = {int(op): Histogram(RANGE_BUCKETS) for op in Op}
        self.refused = {int(op): Histogram(RANGE_BUCKETS) for op in Op}
        self._has_old_members = False

    @property
    def is_empty(self) -> bool:
        """Whether there was no command yet. Then snapshots don't mention this state, and older versions can read
        them."""
        keys = self.store.keys
        is_unused = keys.revision == 1 and keys.compacted < 0 and not len(keys.leases)
        return is_unused and self.auth.revision == 1 and not self.alarms

    def alarm_names(self) -> list[str]:
        return [alarm_name(kind) for _, kind in sorted(self.alarms)]

    def is_corrupt(self) -> bool:
        return any(kind == AlarmKind.CORRUPT for _, kind in self.alarms)

    def corrupt_members(self) -> list[int]:
        return sorted([member for member, kind in self.alarms if kind == AlarmKind.CORRUPT])

    def set_version(self, version: Version) -> None:
        self._has_old_members = version < SUB_REVISIONS_SINCE

    def term_began(self, version: Version) -> None:
        self.set_version(version)
        if version >= PROLONGS_SINCE and not self.is_stopped:
            self.store.keys.leases.begin_term(version >= COUNTS_TIME_SINCE)

    def remaining_seconds(self, lease: Lease, now_ns: int) -> int:
        leases = self.store.keys.leases
        if leases.await_time:
            left = lease.remaining_seconds(leases.counted_ns or now_ns)
            return min(left, lease.ttl) if lease.is_prolonged else lease.ttl
        return lease.remaining_seconds(0 if self.is_stopped else now_ns)

    def apply_one(self, command: Any, now_ns: int) -> Result:
        """`now_ns` is the cluster's time."""
        begun = perf_counter()
        if self.is_stopped:
            self.is_stopped = False
            self.store.keys.leases.shift(now_ns)
        elif self.store.keys.leases.await_time:
            self.store.keys.leases.prolong(now_ns)
        op: int = command.op
        caller, is_admitted = None, op == _ADMITTED
        if is_admitted:  # `etcdpy/server/member/state_machine.py` has checked its login
            command = command.command
            op = command.op
        if op == _ON_BEHALF:
            caller, command = command.caller, command.command
            op = command.op
        result: Result
        try:
            if self.alarms:
                self._check_alarms(command)
            if self.auth.enabled:
                self._check_caller(op, caller, is_admitted)
                check(self, command, caller)
            if op == _PUT:
                result = self.store.put(command)
            elif op == _TXN:
                result = self.store.begin_txn(command) if is_admitted else self.store.txn(command)
            else:
                result = self._execute(command, now_ns, is_admitted)
        except RequestError as refusal:
            self.refused[op].observe(perf_counter() - begun)
            return refusal.with_traceback(None)  # a traceback would keep the objects of this call in memory
        self.applied[op].observe(perf_counter() - begun)
        return result

    def _execute(self, command: Any, now_ns: int, is_admitted: bool) -> Result:
        store, op = self.store, command.op
        if op == _DELETE_RANGE:
            return store.delete_range(command)
        if op == Op.LEASE_RENEW:
            return store.renew_leases(command.ids, now_ns)
        value: Any = None
        if op == Op.LEASE_GRANT:
            value = store.grant_lease(command.id, command.ttl, now_ns)
        elif op == Op.ALARM:
            value = self._change_alarms(command)
        elif op == _LEASE_REVOKE:
            store.revoke_lease(command.id)
        elif op == Op.LEASE_EXPIRE:
            self._expire(command.ids, now_ns)
        elif op == Op.LEASE_TIME:
            store.keys.leases.count_time(min(command.until_ns, now_ns), command.outage_ns)
        elif op == Op.COMPACT:
            store.compact(command.revision)
            if self._has_old_members:
                store.keys.sub_revisions_from = command.revision
        else:
            self._change_auth(command, is_admitted)
        return Applied(store.revision, value)

    def _expire(self, ids: Sequence[int], now_ns: int) -> None:
        counted_ns = self.store.keys.leases.counted_ns or now_ns
        self.store.expire_leases(ids, counted_ns, lambda lease: self.on_expiry(lease, now_ns))

    def _change_auth(self, command: Any, is_admitted: bool) -> None:
        if command.op == Op.NEW_SECRET:
            self.auth.replace_secret(command.replaces, command.secret)
        elif command.op == Op.AUTH_ENABLE and is_admitted:
            self.auth.enable(command.secret)
        else:
            self.auth.change(command)

    def _check_caller(self, op: int, caller: Caller | None, is_admitted: bool) -> None:
        """Version 0.2 checked most of this only before it proposed a command."""
        if op in _AUTH_CHANGES or (is_admitted and op in _OF_ADMINISTRATORS):
            self.auth.check_administrator(caller)
        elif caller is None and is_admitted and op in _OF_USERS:
            raise RequestError(EMPTY_USER)

    def _check_alarms(self, command: Any) -> None:
        kinds = {kind for _, kind in self.alarms}
        if AlarmKind.CORRUPT in kinds and command.op in _WITHOUT_CORRUPTION:
            raise RequestError(CORRUPT)
        if AlarmKind.NOSPACE in kinds and needs_space(command):
            raise RequestError(NO_SPACE)

    def _change_alarms(self, alarm: Alarm) -> list[tuple[int, int]]:
        """Returns the alarms that were raised, or have ended. Member 0 ends the alarm for all members."""
        raises, member, kind, _ = alarm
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
            self.is_stopped, self.fallback_revision = False, 0

    def begin_again(self, saved_ns: int, jump: Jump) -> None:
        """Prepares the state of a backup for a new cluster. `saved_ns` is the time of the backup, and the revision
        jumps, also in an unused store: clients may have used it after the backup."""
        self.store.begin_again(jump.provisional - self.store.revision)
        self.fallback_revision = jump.fallback
        self.store.keys.leases.shift(0 if self.is_stopped else -saved_ns)
        self.is_stopped = True
        self.auth.restore(self.auth.without_secret().as_value())

    def jump_to(self, revision: int) -> None:
        self.fallback_revision = 0
        self.store.jump_to(revision)

    def dump(self) -> Iterator[bytes]:
        yield self._packed(self.auth)

    def dump_backup(self) -> Iterator[bytes]:
        """Like `dump`, without the secret that signs tokens."""
        yield self._packed(self.auth.without_secret())

    def _packed(self, auth: AuthState) -> bytes:
        value: list[Any] = [auth.as_value(), sorted(self.alarms), self.is_stopped]
        if self.fallback_revision:
            value.append(self.fallback_revision)
        packed: bytes = msgpack.packb(value, unicode_errors="surrogateescape")
        return packed

    def load(self, pieces: Iterable[bytes | memoryview]) -> None:
        value = msgpack.unpackb(b"".join(pieces), unicode_errors="surrogateescape", use_list=False)
        auth, alarms, self.is_stopped = value[:3]
        self.fallback_revision = value[3] if len(value) > 3 else 0
        self.alarms = set(alarms)
        self.auth.restore(auth)

    def dump_store(self) -> Iterator[bytes]:
        return snapshot.dump(self.store.keys)

    def load_store(self, pieces: Iterable[bytes | memoryview]) -> None:
        self.store.restore(snapshot.load(pieces))


def alarm_name(kind: int) -> str:
    """Clients can raise alarms of unknown kinds."""
    return AlarmKind(kind).name if kind in list(AlarmKind) else str(kind)


def has_put(txn: Txn) -> bool:
    """Whether one of the branches may put a key."""
    operations = (*txn.success, *txn.failure)
    return any(isinstance(one, Put) or (isinstance(one, Txn) and has_put(one)) for one in operations)


def check(machine: VersionedStateMachine, command: Any, caller: Caller | None) -> None:
    """Raises RequestError unless the caller may execute this command. The commands that are not listed here come from
    the members themselves, or were checked before they were proposed."""
    op: int = command.op
    if op == _PUT:
        _check_put(machine, command, caller)
    elif op == _DELETE_RANGE:
        _check_deletion(machine.auth, command, caller)
    elif op == _RANGE:
        machine.auth.check(caller, command.key, command.end, _READ)
    elif op == _TXN:
        _check_txn(machine, command, caller)
    elif op == _LEASE_REVOKE:
        check_lease(machine, command.id, caller, _WRITE)


def _check_put(machine: VersionedStateMachine, put: Put, caller: Caller | None) -> None:
    machine.auth.check(caller, put.key, b"", _WRITE)
    check_lease(machine, put.lease, caller, _WRITE)
    if put.prev_kv:
        machine.auth.check(caller, put.key, b"", _READ)


def _check_deletion(auth: AuthState, deletion: DeleteRange, caller: Caller | None) -> None:
    auth.check(caller, deletion.key, deletion.end, _WRITE)
    if deletion.prev_kv:
        auth.check(caller, deletion.key, deletion.end, _READ)


def _check_txn(machine: VersionedStateMachine, txn: Txn, caller: Caller | None) -> None:
    for compare in txn.compares:
        machine.auth.check(caller, compare.key, compare.end, _READ)
    for operation in (*txn.success, *txn.failure):
        check(machine, operation, caller)


def check_lease(machine: VersionedStateMachine, id: int, caller: Caller | None, kind: int) -> None:
    """Raises RequestError unless the caller may read or write all keys of the lease. Whoever uses a lease must be
    allowed to write them, because they are deleted with it."""
    if not machine.auth.enabled or (caller is not None and machine.auth.is_administrator(caller.user)):
        return
    lease = machine.store.keys.leases.get(id)
    if lease is not None:
        machine.auth.check_keys(caller, lease.first_key_from, kind)
