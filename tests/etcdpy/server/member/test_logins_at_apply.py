"""The replicated users decide about a write or an event, even if the member that admitted it was behind."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.server.v2 import commands as v2
from etcdpy.server.v2.errors import EtcdError
from etcdpy.server.v3 import commands as v3
from etcdpy.server.v3.errors import ONLY_V2_ROOT
from etcdpy.server.v3.store.watcher import Watcher
from tests.etcdpy.server.member.test_state_machine import apply, machine_with, saved
from tests.etcdpy.server.v3.auth.states import SET_UP

V2_USERS = [v2.UserPut(name, f"hash of {name}", None, None, None, False) for name in ("root", "ann")]
V2_ON = v2.AuthEnable(guest_is_open=False)
AS_ROOT = v2.Access("root", "/a", False, True)
NEW_PASSWORD = v2.OnBehalf(AS_ROOT, v2.UserPut("root", "another hash", None, None, None, False))
PUT = v3.Put(b"a")
SET = v2.Set("/a", "1", False, None, False)


@pytest.mark.parametrize("command", [PUT, v3.Txn([], [PUT], []), v3.LeaseGrant(1, 9), v3.UserAdd("eve", "hash")])
def test_an_anonymous_write_of_v3_is_refused_from_the_command_that_enables_v2s_authentication(command: Any) -> None:
    write = v3.Admitted(None, command)
    before, _, after = apply(machine_with(*V2_USERS), write, V2_ON, write)
    assert not isinstance(before, Exception)
    assert after.kind == ONLY_V2_ROOT


def test_only_an_administrator_of_v2_with_the_present_password_writes_to_v3() -> None:
    machine = machine_with(*V2_USERS, V2_ON)
    root, ann, nobody = (v3.Admitted(machine.v2.login_of(name), PUT) for name in ("root", "ann", "nobody"))
    stored, *refused, _, late = apply(machine, root, ann, nobody, NEW_PASSWORD, root)
    assert stored.revision == machine.v3.store.revision == 2
    assert {result.kind for result in (*refused, late)} == {ONLY_V2_ROOT}


def test_with_its_own_authentication_v3_does_not_ask_v2() -> None:
    machine = machine_with(*V2_USERS, V2_ON, *SET_UP)
    assert apply(machine, v3.Admitted(None, v3.OnBehalf(("root", 99), PUT)))[0].revision == 2


def test_a_write_of_v2_with_an_old_password_is_refused() -> None:
    write = v2.WithPassword(AS_ROOT, v2.password_tag("hash of root"), SET)
    stored, _, refused = apply(machine_with(*V2_USERS, V2_ON), write, NEW_PASSWORD, write)
    assert stored.action == "set"
    assert isinstance(refused, EtcdError)


def test_the_users_of_a_snapshot_count_before_watches_get_its_events() -> None:
    machine, seen = machine_with(), []

    def note(*_: object) -> None:
        seen.append((machine.v2.auth.enabled, machine.v3.auth.enabled))

    machine.v2.store.watch("/a", False, False, 0, note, int).resume()
    machine.v3.store.watch(Watcher(b"a", b"", 0, note))
    machine.load([saved(machine_with(PUT, *SET_UP, *V2_USERS, V2_ON, v2.OnBehalf(AS_ROOT, SET)))])
    assert seen[0][0]
    assert seen[1:] == [(True, True)]


@pytest.mark.parametrize(
    ("command", "users"),
    [(v3.LeaseGrant(1, 9), ["ann", "root"]), (v3.Compact(1), ["root"]), (v3.Alarm(True, 1, 1), ["root"])],
)
def test_a_command_that_was_admitted_before_v3_had_authentication_needs_its_user(
    command: Any, users: list[str]
) -> None:
    commands = {"": command, **{name: v3.OnBehalf((name, 99), command) for name in ("ann", "root")}}
    results = {name: apply(machine_with(*SET_UP), v3.Admitted(None, one))[0] for name, one in commands.items()}
    assert [name for name, result in results.items() if not isinstance(result, Exception)] == users
