"""Applies commands from the log to the store and to users and roles. Implements `cluster.state_machine.StateMachine`.

It selects the function for a command, and checks again whether the user may execute it. Of the entry's position, it
uses only the leader's time.

Invariants: the result depends only on the commands and their positions. An error is also a result: an `EtcdError` or
`AuthError`. Commands come as named tuples, and their fields are not checked here (`etcdpy/server/member/commands.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, TypeAlias

from cluster.state_machine import Position
from etcdpy.server.v2.auth.check import may_access, may_administrate
from etcdpy.server.v2.auth.model import AuthError, AuthState, PutUser, Role, as_names, as_role
from etcdpy.server.v2.commands import (
    Access,
    AuthCommand,
    AuthDisable,
    AuthEnable,
    CompareAndDelete,
    CompareAndSwap,
    Create,
    Delete,
    Op,
    RoleDelete,
    RolePut,
    Set,
    Update,
    UserDelete,
    UserPut,
    password_tag,
)
from etcdpy.server.v2.errors import UNAUTHORIZED, EtcdError
from etcdpy.server.v2.store import snapshot
from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.store import Store

# The result of a command. None for a Sync, and for commands without a value to return.
Result: TypeAlias = Event | PutUser | Role | EtcdError | AuthError | None

_Operation: TypeAlias = tuple[str, Callable[[Store, Any, int], Event]]

_SYNC: Final = int(Op.SYNC)
_ON_BEHALF: Final = int(Op.ON_BEHALF)
_WITH_PASSWORD: Final = int(Op.WITH_PASSWORD)


class EtcdStateMachine:
    def __init__(self, store: Store) -> None:
        self.store = store
        self.auth = AuthState(store.record_internal_event)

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

    def load(self, pieces: Iterable[bytes | memoryview]) -> None:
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
        op = command.op
        if op in _OPERATIONS:
            if self.auth.enabled:
                self._check_access(Access("", command.path, False, True))
            return self._operate(command, now_ns)
        if op == _SYNC:
            self.store.expire(now_ns)
            return None
        if op == _WITH_PASSWORD:
            if self.auth.enabled and not self._has_password(command.access.user, command.password_tag):
                raise EtcdError(UNAUTHORIZED, "Insufficient credentials")
        elif op != _ON_BEHALF:
            return self._administrate(command, "")
        if command.command.op not in _OPERATIONS:
            return self._administrate(command.command, command.access.user)
        self._check_access(command.access)
        return self._operate(command.command, now_ns)

    def _check_access(self, access: Access) -> None:
        if not may_access(self.auth, access):
            raise EtcdError(UNAUTHORIZED, "Insufficient credentials")

    def _operate(self, command: Any, now_ns: int) -> Event:
        kind, perform = _OPERATIONS[command.op]
        try:
            event = perform(self.store, command, now_ns)
        except EtcdError:
            self.store.stats.failed(kind)
            raise
        self.store.stats.succeeded(kind)
        return event

    def _administrate(self, command: AuthCommand, user: str) -> Result:
        auth = self.auth
        if not may_administrate(auth, user):
            raise EtcdError(UNAUTHORIZED, "Insufficient credentials")
        if isinstance(command, UserPut):
            names = as_names(command.roles), as_names(command.grant), as_names(command.revoke)
            return auth.put_user(command.name, command.password_hash, *names, command.roles_must_exist)
        if isinstance(command, RolePut):
            return auth.put_role(as_role((command.name, command.permissions, command.grant, command.revoke)))
        if isinstance(command, AuthEnable):
            auth.enable(command.guest_is_open)
        elif isinstance(command, AuthDisable):
            auth.disable()
        elif isinstance(command, UserDelete):
            auth.delete_user(command.name)
        elif isinstance(command, RoleDelete):
            auth.delete_role(command.name)
        return None


def _set(store: Store, command: Set, now_ns: int) -> Event:
    path, value, dir, ttl_ns, refresh, _ = command
    return store.set(path, value, dir, ttl_ns, refresh, now_ns)


def _create(store: Store, command: Create, now_ns: int) -> Event:
    path, value, dir, unique, ttl_ns, _ = command
    return store.create(path, value, dir, unique, ttl_ns, now_ns)


def _update(store: Store, command: Update, now_ns: int) -> Event:
    path, value, ttl_ns, refresh, _ = command
    return store.update(path, value, ttl_ns, refresh, now_ns)


def _compare_and_swap(store: Store, command: CompareAndSwap, now_ns: int) -> Event:
    path, prev_value, prev_index, value, ttl_ns, refresh, _ = command
    return store.compare_and_swap(path, prev_value, prev_index, value, ttl_ns, refresh, now_ns)


def _delete(store: Store, command: Delete, now_ns: int) -> Event:
    return store.delete(command.path, command.dir, command.recursive, now_ns)


def _compare_and_delete(store: Store, command: CompareAndDelete, now_ns: int) -> Event:
    return store.compare_and_delete(command.path, command.prev_value, command.prev_index, now_ns)


# For each change of a key: its name in the statistics, and its function. The functions above list all arguments,
# because a call with `*` takes as long as the operation itself.
_OPERATIONS: Final[dict[int, _Operation]] = {
    int(Op.SET): ("sets", _set),
    int(Op.CREATE): ("create", _create),
    int(Op.UPDATE): ("update", _update),
    int(Op.COMPARE_AND_SWAP): ("compareAndSwap", _compare_and_swap),
    int(Op.DELETE): ("delete", _delete),
    int(Op.COMPARE_AND_DELETE): ("compareAndDelete", _compare_and_delete),
}
