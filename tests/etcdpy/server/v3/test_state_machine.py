"""Alarms and permissions are checked when a command is applied, and a snapshot keeps them."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.server.revision_jump import plan_jump
from etcdpy.server.v3.commands import (
    Alarm,
    AlarmKind,
    AuthEnable,
    Caller,
    Compact,
    Compare,
    DeleteRange,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    OnBehalf,
    PermissionKind,
    Put,
    Range,
    RoleAdd,
    RoleGrantPermission,
    Txn,
    UserAdd,
    UserGrantRole,
)
from etcdpy.server.v3.errors import CORRUPT, DENIED, EMPTY_USER, NO_SPACE, ErrorKind, RequestError
from etcdpy.server.v3.state_machine import VersionedStateMachine

SECOND = 10**9
NOW = 1_700_000_000 * SECOND
USERS = (
    UserAdd("root", "hash"),
    UserGrantRole("root", "root"),
    RoleAdd("app"),
    RoleGrantPermission("app", PermissionKind.READ, b"r", b""),
    RoleGrantPermission("app", PermissionKind.WRITE, b"w", b""),
    UserAdd("ann", "hash"),
    UserGrantRole("ann", "app"),
    AuthEnable(b"secret"),
)


def refusal(machine: VersionedStateMachine, command: Any) -> ErrorKind | None:
    result = machine.apply_one(command, NOW)
    return result.kind if isinstance(result, RequestError) else None


def machine_with(*commands: Any) -> VersionedStateMachine:
    """Lease 7 has the key `r`, and lease 8 the key `w`."""
    machine = VersionedStateMachine()
    for command in (LeaseGrant(7, 60), LeaseGrant(8, 60), Put(b"r", lease=7), Put(b"w", lease=8), *commands):
        assert refusal(machine, command) is None
    return machine


@pytest.mark.parametrize(
    ("command", "without_space", "with_corruption"),
    [
        (Put(b"a"), NO_SPACE, CORRUPT),
        (Txn([], [Put(b"a")], []), NO_SPACE, CORRUPT),
        (Txn([], [], [Txn([], [Put(b"a")], [])]), NO_SPACE, CORRUPT),
        (LeaseGrant(9, 60), NO_SPACE, CORRUPT),
        (Txn([], [DeleteRange(b"r")], []), None, CORRUPT),
        (DeleteRange(b"r"), None, CORRUPT),
        (Compact(2), None, CORRUPT),
        (LeaseRevoke(7), None, CORRUPT),
        (LeaseRenew([7]), None, None),
        (RoleAdd("app"), None, None),
    ],
)
def test_the_commands_that_an_alarm_stops(
    command: Any, without_space: ErrorKind | None, with_corruption: ErrorKind | None
) -> None:
    assert refusal(machine_with(Alarm(True, 1, AlarmKind.NOSPACE)), command) == without_space
    assert refusal(machine_with(Alarm(True, 1, AlarmKind.CORRUPT)), command) == with_corruption


@pytest.mark.parametrize(
    ("change", "changed", "left"),
    [
        (Alarm(False, 1, 1), [(1, 1)], {(1, 2), (2, 1)}),
        (Alarm(False, 0, 1), [(1, 1), (2, 1)], {(1, 2)}),
        (Alarm(False, 3, 1), [], {(1, 1), (1, 2), (2, 1)}),
        (Alarm(True, 3, AlarmKind.NONE), [], {(1, 1), (1, 2), (2, 1)}),
    ],
)
def test_an_alarm_belongs_to_a_member_and_a_kind(change: Alarm, changed: Any, left: Any) -> None:
    machine = machine_with(Alarm(True, 1, 1), Alarm(True, 1, 2), Alarm(True, 2, 1))
    assert (machine.apply_one(change, NOW).value, machine.alarms) == (changed, left)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (Put(b"w"), None),
        (Put(b"r"), DENIED),
        (Put(b"w", prev_kv=True), DENIED),
        (Put(b"w", lease=8), None),
        (Put(b"w", lease=7), DENIED),
        (DeleteRange(b"w"), None),
        (DeleteRange(b"r"), DENIED),
        (DeleteRange(b"w", b"x"), DENIED),
        (DeleteRange(b"w", prev_kv=True), DENIED),
        (Txn([Compare(b"r", b"", 0, 0, 0)], [Range(b"r")], [Put(b"w")]), None),
        (Txn([Compare(b"w", b"", 0, 0, 0)], [], []), DENIED),
        (Txn([Compare(b"r", b"s", 0, 0, 0)], [], []), DENIED),
        (Txn([], [Range(b"w")], []), DENIED),
        (Txn([], [], [Put(b"r")]), DENIED),
        (LeaseRevoke(8), None),
        (LeaseRevoke(7), DENIED),
        (UserGrantRole("ann", "root"), DENIED),
    ],
)
def test_a_user_needs_the_permission_for_all_that_a_command_reads_or_changes(
    command: Any, expected: ErrorKind | None
) -> None:
    for user, result in (("ann", expected), ("root", None)):
        machine = machine_with(*USERS)
        assert refusal(machine, OnBehalf(Caller(user, machine.auth.revision), command)) == result
    assert refusal(machine_with(*USERS), command) == EMPTY_USER


@pytest.mark.parametrize("command", [DeleteRange(b"a", b"c", prev_kv=True), LeaseRevoke(7)])
def test_the_permission_for_the_first_key_is_not_enough(command: Any) -> None:
    more = (
        RoleGrantPermission("app", PermissionKind.READ, b"a", b""),
        RoleGrantPermission("app", PermissionKind.WRITE, b"a", b"c"),
    )
    machine = machine_with(Put(b"a", lease=7), *USERS[:-1], *more, USERS[-1])
    assert refusal(machine, OnBehalf(Caller("ann", machine.auth.revision), command)) == DENIED


def test_a_snapshot_replaces_the_users_and_the_alarms() -> None:
    machine = machine_with(Alarm(True, 2, AlarmKind.CORRUPT))
    machine.load(machine_with(*USERS, Alarm(True, 1, AlarmKind.NOSPACE)).dump())
    assert (machine.alarm_names(), machine.auth.enabled) == (["NOSPACE"], True)


def test_the_time_of_leases_goes_on_once_after_a_backup_of_a_restored_backup() -> None:
    machine = machine_with()
    for saved_ns in (NOW + 20 * SECOND, NOW + 50 * SECOND):
        machine.begin_again(saved_ns, plan_jump(machine.store.revision))
    for _ in range(2):
        machine.apply_one(Put(b"a"), 2 * NOW)
    assert [lease.remaining_seconds(2 * NOW) for lease in machine.store.keys.leases] == [40, 40]


def test_an_error_keeps_no_objects_in_memory() -> None:
    assert machine_with().apply_one(LeaseRevoke(9), NOW).__traceback__ is None


def test_alarms_are_saved_and_ended_in_the_same_order_on_all_members() -> None:
    saved, members = [], range(1, 20)
    for order in (members, reversed(members)):
        machine = VersionedStateMachine()
        for member in order:
            machine.apply_one(Alarm(True, member, AlarmKind.NOSPACE), NOW)
        saved.append(list(machine.dump()))
        assert machine.apply_one(Alarm(False, 0, AlarmKind.NOSPACE), NOW).value == [
            (one, AlarmKind.NOSPACE) for one in members
        ]
    assert saved[0] == saved[1]


def test_without_space_a_nested_transaction_may_delete() -> None:
    machine = VersionedStateMachine()
    machine.apply_one(Alarm(True, 1, AlarmKind.NOSPACE), NOW)
    assert not isinstance(machine.apply_one(Txn([], [Txn([], [DeleteRange(b"a")], [])], []), NOW), RequestError)


def test_a_name_that_is_not_utf_8_survives_a_snapshot() -> None:
    loaded = VersionedStateMachine()
    loaded.load(machine_with(UserAdd("\udcff", "hash")).dump())
    assert list(loaded.auth.users) == ["\udcff"]


def test_an_alarm_of_an_unknown_kind_stops_nothing() -> None:
    assert refusal(machine_with(Alarm(True, 1, 7)), Put(b"a")) is None
