"""The flags decide when a member compacts, and when it ends leases."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import Mock

import pytest

from etcdpy.server.config.config import parse
from etcdpy.server.member.ticks import add_regular_work
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import AlarmKind, Put
from etcdpy.server.v3.upkeep import COMPACTION_TICKS
from tests.support.http_fakes import FakeNode

SECOND = 10**9


class Leader(FakeNode):
    is_leader = True

    def __init__(self, *flags: str) -> None:
        super().__init__(Store())
        self.store = self.state.v3.store
        self._checks: list[Callable[[], object]] = []
        self.cluster_version = "0.5.0"
        self._soon: list[Callable[[], object]] = []
        runtime = Mock(call_later=lambda seconds, work: self._soon.append(work))
        self.lease_expiry = add_regular_work(
            Mock(node=self, at_each_tick=self._checks.append), self.state, parse(list(flags), {}), runtime, Mock()
        )

    def tick_after(self, seconds: int, ticks: int = 1) -> None:
        self.time_ns += seconds * SECOND
        for check in self._checks * ticks:
            check()
            while self._soon:
                self._soon.pop()()


@pytest.mark.parametrize(
    ("mode", "retention", "kept"), [("periodic", "30m", 3), ("periodic", "1", 6), ("revision", "2", 2)]
)
def test_the_retention_is_a_time_or_a_number_of_revisions(mode: str, retention: str, kept: int) -> None:
    """A client writes every ten minutes."""
    leader = Leader(f"--auto-compaction-mode={mode}", f"--auto-compaction-retention={retention}")
    for _ in range(10):
        leader.store.put(Put(b"a", b"1"))
        leader.tick_after(600, COMPACTION_TICKS)
    assert leader.store.revision - leader.store.keys.compacted == kept


def test_a_new_leader_gives_an_expired_lease_its_election_timeout_and_a_third_of_the_ttl() -> None:
    leader = Leader("--election-timeout=5000")
    leader.store.grant_lease(7, 30, leader.time_ns)
    leader.tick_after(100)
    for _ in range(14):
        leader.tick_after(1)
    assert leader.store.keys.leases.get(7)
    leader.tick_after(2)
    assert not leader.store.keys.leases.get(7)


def test_the_time_in_which_the_leader_did_not_run_does_not_count_for_leases() -> None:
    leader = Leader()
    lease = leader.store.grant_lease(7, 5, leader.time_ns)
    for seconds in (0, 1, 1, 100, 1):
        leader.tick_after(seconds)
    assert lease.remaining_seconds(leader.time_ns) == 2


@pytest.mark.parametrize("reason", ["closed ports", "corruption"])
def test_a_leader_that_refuses_clients_ends_no_lease(reason: str) -> None:
    leader = Leader()
    leader.store.grant_lease(7, 2, leader.time_ns)
    if reason == "closed ports":
        leader.lease_expiry.has_open_ports = False
    else:
        leader.state.v3.alarms.add((1, AlarmKind.CORRUPT))
    for _ in range(5):
        leader.tick_after(1)
    assert leader.store.keys.leases.get(7)
    leader.lease_expiry.has_open_ports = True
    leader.tick_after(0, ticks=3)
    assert leader.store.keys.leases.get(7)


def test_the_leader_ends_the_ttls_of_v2() -> None:
    leader = Leader()
    leader.machine.store.set("/a", "1", False, SECOND, False, leader.time_ns)
    leader.tick_after(2)
    assert leader.machine.store.next_deadline_ns() is None
