"""Applies commands from the log to the store and to users and roles. Implements `cluster.state_machine.StateMachine`.

It selects the function for a command, and checks again whether the user may execute it. Of the entry's position, it
uses only the leader's time.

Invariants: the result depends only on the commands and their positions. An error is also a result: an `EtcdError` or
`AuthError`. The fields of a command are not checked here: the leader does that (`etcdpy/member/command_shapes.py`). An
unknown command in the log is from a newer program.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, TypeAlias

from cluster.state_machine import Position, UnknownCommand
from etcdpy.v2.auth import model
from etcdpy.v2.auth.check import may_access, may_administrate
from etcdpy.v2.auth.model import AuthError, AuthState, PutUser, Role, as_names
from etcdpy.v2.commands import Access, Op, password_tag
from etcdpy.v2.errors import UNAUTHORIZED, EtcdError
from etcdpy.v2.store import snapshot
from etcdpy.v2.store.event import Event
from etcdpy.v2.store.store import Store

# The result of a command. None for a Sync, and for commands without a value to return.
Result: TypeAlias = Event | PutUser | Role | EtcdError | AuthError | None

_Operation: TypeAlias = tuple[int, str, Callable[[Store, Sequence[Any], int], Event]]

_UNKNOWN: Final = (0, None)


class EtcdStateMachine:
    def __init__(self, store: Store) -> None:
        self.store = store
        self.auth = AuthState(store.record_internal_event)
        self._auth_operations: dict[int, tuple[int, Callable[..., Result] | None]] = {
            Op.AUTH_ENABLE: (2, self.auth.enable),
            Op.AUTH_DISABLE: (1, self.auth.disable),
            Op.USER_PUT: (7, self._put_user),
            Op.USER_DELETE: (2, self.auth.delete_user),
            Op.ROLE_PUT: (5, self._put_role),
            Op.ROLE_DELETE: (2, self.auth.delete_role),
        }

    def apply(self, commands: Sequence[Any], position: Position) -> list[Result]:
        now_ns = position.now_ns
        if self.store.stopped_ns is not None:
            self.store.continue_ttls(now_ns)
        results: list[Result] = []
        for command in commands:
            try:
                results.append(self._apply_one(command, now_ns))
            except (EtcdError, AuthError) as refusal:
                # A traceback would keep the objects of this call in memory.
                results.append(refusal.with_traceback(None))
        return results

    def membership_changed(self, position: Position) -> None:
        """As in etcd, a membership change uses a store index and a place in the event history."""
        self.store.record_internal_event()

    def dump(self) -> Iterator[bytes]:
        return snapshot.dump(self.store, self.auth.as_value())

    def load(self, pieces: Iterable[bytes]) -> None:
        """Raises SnapshotFormatError if the data is incomplete, or has an unknown version."""
        snapshot.load(self.store, pieces, self.auth.restore)

    def login_of(self, user: str) -> tuple[str, str]:
        """The name of a user whose password was just verified, and the `password_tag` of this password."""
        return user, password_tag(self.auth.password_hash(user) or "")

    def is_administrator(self, login: Sequence[str]) -> bool:
        """Whether a result of `login_of` is still valid, and has the role `root`."""
        return self._has_password(login[0], login[1]) and may_administrate(self.auth, login[0])

    def _has_password(self, user: str, tag: str) -> bool:
        return password_tag(self.auth.password_hash(user) or "") == tag

    def _apply_one(self, command: Any, now_ns: int) -> Result:
        op = command[-1] if isinstance(command, (list, tuple)) and command else None
        operation = _OPERATIONS.get(op) if isinstance(op, int) else None
        if operation is not None:
            if self.auth.enabled:
                self._check_access(Access("", command[0], False, True))
            return self._operate(operation, command, now_ns)
        if op == Op.SYNC:
            self.store.expire(now_ns)
            return None
        if op == Op.ON_BEHALF and len(command) == 3:
            return self._apply_on_behalf(Access(*command[0]), command[1], now_ns)
        if op == Op.WITH_PASSWORD and len(command) == 4:
            access = Access(*command[0])
            if self.auth.enabled and not self._has_password(access.user, command[1]):
                raise EtcdError(UNAUTHORIZED, "Insufficient credentials")
            return self._apply_on_behalf(access, command[2], now_ns)
        return self._administrate(command, op, "")

    def _apply_on_behalf(self, access: Access, command: Sequence[Any], now_ns: int) -> Result:
        op = command[-1]
        operation = _OPERATIONS.get(op) if isinstance(op, int) else None
        if operation is None:
            return self._administrate(command, op, access.user)
        self._check_access(access)
        return self._operate(operation, command, now_ns)

    def _check_access(self, access: Access) -> None:
        if not may_access(self.auth, access):
            raise EtcdError(UNAUTHORIZED, "Insufficient credentials")

    def _operate(self, operation: _Operation, command: Sequence[Any], now_ns: int) -> Event:
        length, kind, perform = operation
        if len(command) != length:
            raise _unknown(command[-1])
        try:
            event = perform(self.store, command, now_ns)
        except EtcdError:
            self.store.stats.failed(kind)
            raise
        self.store.stats.succeeded(kind)
        return event

    def _administrate(self, command: Any, op: Any, user: str) -> Result:
        length, operation = self._auth_operations.get(op, _UNKNOWN) if isinstance(op, int) else _UNKNOWN
        if operation is None or len(command) != length:
            raise _unknown(op)
        if not may_administrate(self.auth, user):
            raise EtcdError(UNAUTHORIZED, "Insufficient credentials")
        return operation(*command[:-1])

    def _put_user(
        self,
        name: str,
        password_hash: str,
        roles: Sequence[str] | None,
        grant: Sequence[str] | None,
        revoke: Sequence[str] | None,
        roles_must_exist: bool,
    ) -> PutUser:
        names = as_names(roles), as_names(grant), as_names(revoke)
        return self.auth.put_user(name, password_hash, *names, roles_must_exist)

    def _put_role(self, *row: Any) -> Role:
        return self.auth.put_role(model.as_role(row))


def _unknown(op: Any) -> UnknownCommand:
    return UnknownCommand(f"unknown command {op}")


def _set(store: Store, command: Sequence[Any], now_ns: int) -> Event:
    return store.set(command[0], command[1], command[2], command[3], command[4], now_ns)


def _create(store: Store, command: Sequence[Any], now_ns: int) -> Event:
    return store.create(command[0], command[1], command[2], command[3], command[4], now_ns)


def _update(store: Store, command: Sequence[Any], now_ns: int) -> Event:
    return store.update(command[0], command[1], command[2], command[3], now_ns)


def _compare_and_swap(store: Store, command: Sequence[Any], now_ns: int) -> Event:
    return store.compare_and_swap(command[0], command[1], command[2], command[3], command[4], command[5], now_ns)


def _delete(store: Store, command: Sequence[Any], now_ns: int) -> Event:
    return store.delete(command[0], command[1], command[2], now_ns)


def _compare_and_delete(store: Store, command: Sequence[Any], now_ns: int) -> Event:
    return store.compare_and_delete(command[0], command[1], command[2], now_ns)


# For each command: the number of its fields, its name in the statistics, and its function. The functions above list all
# arguments, because a call with `*` takes as long as the operation itself.
_OPERATIONS: Final[dict[int, _Operation]] = {
    Op.SET: (6, "sets", _set),
    Op.CREATE: (6, "create", _create),
    Op.UPDATE: (5, "update", _update),
    Op.COMPARE_AND_SWAP: (7, "compareAndSwap", _compare_and_swap),
    Op.DELETE: (4, "delete", _delete),
    Op.COMPARE_AND_DELETE: (4, "compareAndDelete", _compare_and_delete),
}
