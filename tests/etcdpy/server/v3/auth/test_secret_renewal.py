"""The leader replaces a secret that is missing, or may be in a backup. It leaves any other secret alone."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.errors import RequestTimeout
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.auth.secret_renewal import REPEAT_TICKS, SecretRenewal
from etcdpy.server.v3.commands import Admitted, AuthDisable, AuthEnable, NewSecret, OnBehalf, Put
from etcdpy.server.v3.errors import EMPTY_USER, OLD_AUTH_REVISION
from tests.etcdpy.server.v3.auth.states import SET_UP
from tests.support.http_fakes import FakeNode


class Leader(FakeNode):
    def __init__(self, version: str, *commands: Any) -> None:
        super().__init__(Store())
        self.cluster_version = version
        self.auth = self.state.v3.auth
        self._renewal = SecretRenewal(self, self.auth)
        for command in (*SET_UP[:-1], *commands):
            self.result(command)

    def result(self, command: Any) -> Any:
        results: list[Any] = []
        self.propose(command, results.append)
        return results[0]

    def secret_after_some_ticks(self) -> bytes:
        for _ in range(2 * REPEAT_TICKS):
            self._renewal.check()
        return self.auth.secret


def test_the_secret_of_version_0_2_is_replaced_once_when_the_cluster_reaches_0_3() -> None:
    leader = Leader("0.2.0", AuthEnable(b"old"))
    assert leader.secret_after_some_ticks() == b"old"
    leader.cluster_version, leader.failure = "0.3.0", RequestTimeout()
    assert leader.secret_after_some_ticks() == b"old"
    leader.failure = None
    secret = leader.secret_after_some_ticks()
    assert len(secret) == 32
    leader.result(NewSecret(0, b"a late proposal"))
    leader.state.load(list(leader.state.dump()))
    assert leader.secret_after_some_ticks() == secret


def test_a_member_that_is_behind_cannot_write_with_an_old_token() -> None:
    leader = Leader("0.3.0", AuthEnable(b"old"))
    write = Admitted(None, OnBehalf(("root", leader.auth.revision), Put(b"a")))
    leader.secret_after_some_ticks()
    assert leader.result(write).kind == OLD_AUTH_REVISION


def test_a_secret_of_version_0_3_stays() -> None:
    leader = Leader("0.3.0", Admitted(None, AuthEnable(b"new")))
    assert leader.result(Admitted(None, AuthEnable(b"anybody's"))).kind == EMPTY_USER
    assert leader.secret_after_some_ticks() == b"new"


@pytest.mark.parametrize("enable", [AuthEnable(b"a secret"), Admitted(None, AuthEnable(b"a secret"))])
def test_a_restored_cluster_gets_its_own_secret_even_from_a_file_that_has_one(enable: Any) -> None:
    restored = Leader("0.3.0")
    restored.state.load(Leader("0.2.0", enable).state.dump())
    restored.state.begin_again(0)
    assert restored.auth.secret == b""
    assert len(restored.secret_after_some_ticks()) == 32


@pytest.mark.parametrize("later", [[], [OnBehalf(("root", 99), AuthDisable())]])
def test_a_backup_has_no_secret(later: list[Any]) -> None:
    machine: StateMachine = Leader("0.2.0", AuthEnable(b"a secret"), *later).state
    assert b"a secret" not in b"".join(machine.dump_backup())
    assert b"a secret" in b"".join(machine.dump())
