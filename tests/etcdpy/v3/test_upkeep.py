"""Automatic compaction and the end of leases, with a clock that the test moves."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import Mock

import pytest

from cluster.errors import RequestTimeout
from etcdpy.v2.store.store import Store
from etcdpy.v3.commands import Put
from etcdpy.v3.upkeep import EXPIRED_AT_ONCE, Upkeep
from raft.messages import Role
from tests.support.http_fakes import FakeNode

SECOND = 1_000_000_000
TICKS_PER_SECOND = 10


class Member:
    """It is the leader at first. Its election timeout is one second."""

    def __init__(self, mode: str = "periodic", retention: int = 0) -> None:
        self.node = FakeNode(Store())
        self.store = self.node.state.v3.store
        self.later: list[Callable[[], None]] = []
        self.upkeep = Upkeep(self.node, self.store, 1000, mode, retention, lambda _, work: self.later.append(work))

    def become(self, role: Role) -> None:
        status = self.node.status
        self.node.status = status._replace(role=role, lead=status.member_id if role is Role.LEADER else 0)

    def run(self, seconds: int) -> None:
        """A client writes once a second."""
        for _ in range(seconds):
            self.store.put(Put(b"a", b"1"))
            for _ in range(TICKS_PER_SECOND):
                self.node.time_ns += SECOND // TICKS_PER_SECOND
                self.upkeep.check()


@pytest.mark.parametrize(("mode", "retention"), [("periodic", 60 * SECOND), ("revision", 60)])
def test_the_leader_compacts_what_is_older_than_the_retention(mode: str, retention: int) -> None:
    member = Member(mode, retention)
    member.become(Role.FOLLOWER)
    member.run(100)
    assert member.store.keys.compacted <= 0
    member.become(Role.LEADER)
    member.run(10)
    for _ in range(30):
        assert 60 <= member.store.revision - member.store.keys.compacted <= 70
        member.run(1)


@pytest.mark.parametrize("mode", ["periodic", "revision"])
def test_nothing_is_compacted_without_a_retention(mode: str) -> None:
    member = Member(mode)
    member.run(100)
    assert member.store.keys.compacted <= 0


def test_memory_is_freed_in_portions_with_other_work_between_them() -> None:
    member = Member()
    for _ in range(2):
        member.run(2000)
        member.store.compact(member.store.revision)
        for _ in range(20):
            member.upkeep.check()
        assert member.store.keys.compacted - member.store.keys.cut > 1000
        while member.later:
            member.later.pop()()
        assert member.store.keys.cut == member.store.keys.compacted


@pytest.mark.parametrize(("seconds_without_leader", "seconds_left"), [(0, 30), (5, 25), (100, 11)])
def test_a_lease_ends_on_time_unless_its_client_could_not_renew_it(
    seconds_without_leader: int, seconds_left: int
) -> None:
    """Then the client gets an election timeout and a third of the TTL."""
    member = Member()
    member.run(1)
    member.store.grant_lease(7, 30, member.node.time_ns)
    member.become(Role.FOLLOWER)
    member.run(seconds_without_leader)
    member.become(Role.LEADER)
    member.run(seconds_left - 1)
    assert member.store.keys.leases.get(7)
    member.run(2)
    assert not member.store.keys.leases.get(7)


def test_the_end_of_a_lease_is_proposed_again_after_a_pause_if_it_fails() -> None:
    member = Member()
    member.store.grant_lease(7, 1, member.node.time_ns)
    member.node.failure = RequestTimeout()
    member.node.propose = propose = Mock(wraps=member.node.propose)  # type: ignore[method-assign]
    member.run(4)
    assert 2 <= propose.call_count <= 4
    member.node.failure = None
    member.run(2)
    assert not member.store.keys.leases.get(7)


def test_many_leases_end_in_portions_without_a_pause() -> None:
    member = Member()
    member.run(2)
    for id in range(1, EXPIRED_AT_ONCE + 2):
        member.store.grant_lease(id, 1, member.node.time_ns)
    member.node.time_ns += SECOND
    for left in (1, 0):
        member.upkeep.check()
        assert len(member.store.keys.leases) == left
