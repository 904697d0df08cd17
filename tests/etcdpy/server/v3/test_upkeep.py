"""Automatic compaction, with a clock that the test moves."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Compact, Put
from etcdpy.server.v3.upkeep import COMPACTION_TICKS, Upkeep
from raft.messages import Role
from tests.support.http_fakes import FakeNode

SECOND = 1_000_000_000
TICKS_PER_SECOND = 10


class Member:
    """It is the leader at first."""

    def __init__(self, mode: str = "periodic", retention: int = 0) -> None:
        self.node = FakeNode(Store())
        self.store = self.node.state.v3.store
        self.upkeep = Upkeep(self.node, self.store, mode, retention)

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


def test_a_long_retention_needs_few_notes_and_is_kept() -> None:
    retention = 30_000
    member = Member("periodic", retention * SECOND)
    for _ in range(retention // 10 + 100):
        member.store.put(Put(b"a", b"1"))
        member.node.time_ns += 10 * SECOND
        for _ in range(COMPACTION_TICKS):
            member.upkeep.check()
    assert len(member.upkeep._revisions) <= 1001
    assert retention <= 10 * (member.store.revision - member.store.keys.compacted) <= retention * 1.002
