"""Automatic compaction and the end of leases, with a clock that the test moves."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import Mock

import pytest

from cluster.errors import RequestTimeout
from etcdpy.v2.store.store import Store
from etcdpy.v3.commands import Compact, Put
from etcdpy.v3.store.leases import KEYS_AT_ONCE, LEASES_AT_ONCE
from etcdpy.v3.upkeep import COMPACTION_TICKS, EXPIRED_AT_ONCE, Upkeep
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
    member.node.time_ns += SECOND // 2
    member.upkeep.check()
    assert member.store.keys.leases.get(7)
    member.run(1)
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


def test_an_idle_leader_proposes_one_compaction_and_nothing_else() -> None:
    member = Member("revision", 1)
    member.node.propose = propose = Mock(wraps=member.node.propose)  # type: ignore[method-assign]
    for count in (1, 5):
        for _ in range(count):
            member.store.put(Put(b"a"))
        for _ in range(3 * COMPACTION_TICKS):
            member.upkeep.check()
    assert [call.args[0] for call in propose.call_args_list] == [Compact(6)]


def test_a_busy_leader_does_not_compact_at_each_write() -> None:
    member = Member("revision", 1)
    member.node.propose = propose = Mock(wraps=member.node.propose)  # type: ignore[method-assign]
    member.run(3 * COMPACTION_TICKS // TICKS_PER_SECOND)
    assert propose.call_count == 3


def test_a_follower_ends_no_lease() -> None:
    member = Member()
    member.become(Role.FOLLOWER)
    member.store.grant_lease(7, 0, member.node.time_ns)
    member.run(5)
    assert member.store.keys.leases.get(7)


def test_an_expired_lease_behind_many_renewed_ones_waits_for_no_further_tick() -> None:
    member, last = Member(), 3 * LEASES_AT_ONCE
    member.run(2)
    for id in range(1, last + 1):
        member.store.grant_lease(id, 1, member.node.time_ns)
    member.node.time_ns += SECOND
    member.store.renew_leases(range(1, last), member.node.time_ns)
    member.upkeep.check()
    assert member.store.keys.leases.get(last)
    while member.later:
        member.later.pop()()
    assert len(member.store.keys.leases) == last - 1


def test_leases_with_many_keys_end_in_separate_commands() -> None:
    member = Member()
    member.run(2)
    for id in (1, 2):
        member.store.grant_lease(id, 1, member.node.time_ns)
        for number in range(KEYS_AT_ONCE):
            member.store.put(Put(b"%d %d" % (id, number), b"", id))
    member.node.time_ns += SECOND
    member.upkeep.check()
    assert len(member.store.keys.leases) == 1
