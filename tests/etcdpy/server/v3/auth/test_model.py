"""Users, roles and permissions: each change counts immediately, and a refused one changes nothing."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.server.v3 import errors
from etcdpy.server.v3.auth.model import AuthState
from etcdpy.server.v3.commands import (
    AuthDisable,
    AuthEnable,
    Caller,
    PermissionKind,
    RoleAdd,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
    UserAdd,
    UserChangePassword,
    UserDelete,
    UserGrantRole,
    UserRevokeRole,
)
from etcdpy.server.v3.errors import ErrorKind, RequestError
from tests.etcdpy.server.v3.auth.states import state_with

READ, WRITE, READWRITE = PermissionKind


def rights(state: AuthState, user: str = "ann", key: bytes = b"a") -> list[PermissionKind]:
    def allows(kind: PermissionKind) -> bool:
        try:
            state.check(Caller(user, state.revision), key, b"", kind)
        except RequestError:
            return False
        return True

    return [kind for kind in (READ, WRITE) if allows(kind)]


@pytest.mark.parametrize(
    ("commands", "kind"),
    [
        ([UserAdd("", "hash")], errors.EMPTY_USER),
        ([UserAdd("ann", "other")], errors.USER_EXISTS),
        ([UserDelete("bob")], errors.USER_NOT_FOUND),
        ([UserChangePassword("bob", "hash")], errors.USER_NOT_FOUND),
        ([UserGrantRole("ann", "other")], errors.ROLE_NOT_FOUND),
        ([UserRevokeRole("ann", "root")], errors.ROLE_NOT_GRANTED),
        ([RoleAdd("")], errors.EMPTY_ROLE),
        ([RoleAdd("app")], errors.ROLE_EXISTS),
        ([RoleDelete("other")], errors.ROLE_NOT_FOUND),
        ([RoleGrantPermission("other", READ, b"a", b"")], errors.ROLE_NOT_FOUND),
        ([RoleGrantPermission("app", READ, b"", b"b")], errors.INVALID_AUTH_MANAGEMENT),
        ([RoleGrantPermission("app", READ, b"b", b"b")], errors.INVALID_AUTH_MANAGEMENT),
        ([RoleRevokePermission("app", b"a", b"b")], errors.PERMISSION_NOT_GRANTED),
        ([UserDelete("root")], errors.INVALID_AUTH_MANAGEMENT),
        ([UserRevokeRole("root", "root")], errors.INVALID_AUTH_MANAGEMENT),
        ([RoleAdd("root"), RoleDelete("root")], errors.INVALID_AUTH_MANAGEMENT),
        ([AuthDisable(), UserDelete("root"), AuthEnable(b"new")], errors.NO_ROOT_USER),
        ([AuthDisable(), UserRevokeRole("root", "root"), AuthEnable(b"new")], errors.NO_ROOT_ROLE),
    ],
)
def test_a_refused_change_changes_nothing(commands: list[Any], kind: ErrorKind) -> None:
    state = state_with(*commands[:-1])
    before = state.as_value()
    with pytest.raises(RequestError, match=kind.message):
        state.change(commands[-1])
    assert state.as_value() == before


@pytest.mark.parametrize("command", [AuthEnable(b"another secret"), UserGrantRole("ann", "app")])
def test_a_repeated_change_has_no_effect(command: Any) -> None:
    assert state_with(command).as_value() == state_with().as_value()


CHANGES = [
    ([RoleGrantPermission("app", WRITE, b"a", b"")], [WRITE]),
    ([RoleGrantPermission("app", READWRITE, b"a", b"")], [READ, WRITE]),
    ([RoleGrantPermission("app", WRITE, b"a", b"\0")], [READ, WRITE]),
    ([RoleGrantPermission("app", WRITE, b"a", b"b"), RoleRevokePermission("app", b"a", b"b")], [READ]),
    ([RoleAdd("more"), RoleGrantPermission("more", WRITE, b"a", b""), UserGrantRole("ann", "more")], [READ, WRITE]),
    ([UserGrantRole("ann", "root")], [READ, WRITE]),
    ([UserChangePassword("ann", "new")], [READ]),
    ([RoleRevokePermission("app", b"a", b"")], []),
    ([UserRevokeRole("ann", "app")], []),
    ([UserGrantRole("root", "app"), UserRevokeRole("root", "app")], [READ]),
    ([UserDelete("ann")], []),
    ([RoleDelete("app")], []),
    ([RoleDelete("app"), RoleAdd("app"), RoleGrantPermission("app", READ, b"a", b"")], []),
]


@pytest.mark.parametrize(("commands", "expected"), CHANGES)
def test_a_change_counts_immediately_also_if_it_comes_with_a_snapshot(
    commands: list[Any], expected: list[PermissionKind]
) -> None:
    applying, restoring = state_with(), state_with()
    assert rights(applying) == rights(restoring) == [READ]
    for command in commands:
        applying.change(command)
    restoring.restore(applying.as_value())
    assert rights(applying) == rights(restoring) == expected


@pytest.mark.parametrize("commands", [*(commands for commands, _ in CHANGES), [AuthDisable(), AuthEnable(b"new")]])
def test_a_command_from_before_a_change_is_refused(commands: list[Any]) -> None:
    """Its user may have a new password by now."""
    with pytest.raises(RequestError, match="revision of auth store is old"):
        state_with(*commands).check(Caller("ann", state_with().revision), b"a", b"", READ)


def test_each_user_has_only_its_own_permissions() -> None:
    state = state_with(UserAdd("bob", "hash"))
    assert [rights(state, user) for user in ("ann", "bob", "root")] == [[READ], [], [READ, WRITE]]


def test_disabling_twice_is_one_change() -> None:
    assert state_with(AuthDisable(), AuthDisable()).revision == state_with(AuthDisable()).revision


def test_a_deleted_user_is_told_apart_from_one_without_the_role_root() -> None:
    state = state_with()
    for user, kind in (("bob", errors.USER_NOT_FOUND), ("ann", errors.DENIED)):
        with pytest.raises(RequestError, match=kind.message):
            state.check_administrator(Caller(user, state.revision))


def test_the_order_of_changes_does_not_change_the_state() -> None:
    """Lists of names and permissions are in order, as in etcd."""

    def saved(names: str) -> Any:
        commands: list[Any] = []
        for name in names:
            commands += [UserAdd(name, "hash"), RoleAdd(name), UserGrantRole("ann", name)]
            commands.append(RoleGrantPermission("app", READ, name.encode(), b""))
        return state_with(*commands).as_value()

    assert saved("xy") == saved("yx")


def test_the_role_root_can_be_deleted_while_authentication_is_off() -> None:
    assert "root" not in state_with(AuthDisable(), RoleAdd("root"), RoleDelete("root")).roles


def test_a_permission_is_replaced_also_if_it_is_not_the_first_one() -> None:
    state = state_with(*(RoleGrantPermission("app", kind, b"b", b"") for kind in (WRITE, READ)))
    assert rights(state, key=b"b") == [READ]


def test_permissions_with_the_same_key_stay_in_the_order_of_their_grants() -> None:
    state = state_with(*(RoleGrantPermission("app", READ, b"a", end) for end in (b"z", b"b")))
    assert [one.end for one in state.roles["app"]] == [b"", b"z", b"b"]


def test_a_permission_with_an_end_does_not_cover_a_range_without_one() -> None:
    state = state_with()
    with pytest.raises(RequestError, match="permission denied"):
        state.check(Caller("ann", state.revision), b"a", b"\0", READ)


def test_callers_that_are_no_users_leave_nothing_behind() -> None:
    """Each common name of a valid certificate is a caller."""
    state = AuthState()
    state.enabled = True
    for number in range(10):
        with pytest.raises(RequestError) as refusal:
            state.check(Caller(f"service-{number}", state.revision), b"a", b"", PermissionKind.READ)
        assert refusal.value.kind == errors.DENIED
    assert not state._permissions
