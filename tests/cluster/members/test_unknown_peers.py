"""An unknown peer is accepted if another member confirms it. If members use no certificates, it is also accepted when
too few members answer."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import pytest

from cluster.members.membership import Member, Membership
from cluster.members.unknown_peers import PAUSE_SECONDS, UnknownPeers
from raft.messages import ConfChange, ConfChangeType

CLUSTER = 7
PEER, STATED, KNOWN = 9, ("http://stated:1",), ("http://known:1",)
Answered = Callable[[Membership | None], None]


class Transport:
    def __init__(self, uses_certificates: bool) -> None:
        self.uses_certificates = uses_certificates
        self.informs_removed = False
        self.questions: dict[int, Answered] = {}
        self.added: list[tuple[int, Sequence[str]]] = []

    def add_peer(self, member_id: int, urls: Sequence[str]) -> None:
        self.added.append((member_id, urls))

    def remove_peer(self, member_id: int) -> None:
        raise AssertionError

    def ask_members(self, member: Member, answered: Answered) -> None:
        self.questions[member.id] = answered


class Bench:
    """Member 1 of `size` members, which an unknown peer has called."""

    def __init__(self, size: int, uses_certificates: bool = False) -> None:
        self.now = 100.0
        self.transport = Transport(uses_certificates)
        membership = Membership(CLUSTER, [Member(id_, "", ()) for id_ in range(1, size + 1)])
        self.unknown_peers = UnknownPeers(1, membership, self.transport, lambda: self.now)
        self.unknown_peers.check(PEER, STATED)

    def answer(self, member_id: int, *members: int, cluster_id: int = CLUSTER) -> None:
        known = [Member(id_, "", KNOWN) for id_ in members]
        self.transport.questions[member_id](Membership(cluster_id, known))

    def fail(self, *member_ids: int) -> None:
        for member_id in member_ids:
            self.transport.questions[member_id](None)


def test_the_first_member_that_knows_the_peer_decides() -> None:
    bench = Bench(5)
    bench.answer(2, 1, 2)
    assert bench.transport.added == []
    bench.answer(3, 1, PEER)
    assert bench.transport.added == [(PEER, KNOWN)], "its URLs are those that the members know"
    bench.answer(4, PEER)
    bench.fail(5)
    assert len(bench.transport.added) == 1


def test_a_peer_that_a_majority_does_not_know_is_refused() -> None:
    bench = Bench(3)
    bench.answer(2, 1, 2, 3)
    bench.fail(3)
    assert bench.transport.added == []


def test_without_a_majority_the_peer_is_accepted_unless_members_use_certificates() -> None:
    for uses_certificates in (False, True):
        bench = Bench(5, uses_certificates)
        bench.answer(2, 1, 2)
        bench.fail(3, 4, 5)
        assert bench.transport.added == ([] if uses_certificates else [(PEER, STATED)])


def test_members_of_another_cluster_confirm_nobody_and_do_not_count() -> None:
    bench = Bench(3)
    bench.answer(2, PEER, cluster_id=8)
    assert bench.transport.added == []
    bench.fail(3)
    assert bench.transport.added == [(PEER, STATED)]


def test_a_member_that_is_alone_accepts_nobody() -> None:
    bench = Bench(1)
    assert (bench.transport.added, bench.transport.questions) == ([], {})


@pytest.mark.parametrize(("seconds", "asks"), [(PAUSE_SECONDS / 2, False), (PAUSE_SECONDS * 2, True)])
def test_after_a_refusal_members_are_not_asked_again_at_once(seconds: float, asks: bool) -> None:
    bench = Bench(2)
    bench.answer(2)
    bench.now += seconds
    bench.transport.questions.clear()
    bench.unknown_peers.check(PEER, STATED)
    assert bool(bench.transport.questions) is asks


def test_one_peer_is_checked_at_a_time() -> None:
    bench = Bench(2)
    questions = dict(bench.transport.questions)
    bench.unknown_peers.check(10, STATED)
    assert bench.transport.questions == questions


def test_half_of_the_members_are_no_majority() -> None:
    bench = Bench(4)
    bench.answer(2, 1, 2)
    bench.fail(3, 4)
    assert bench.transport.added == [(PEER, STATED)]


def test_a_member_that_was_alone_checks_peers_once_it_has_others() -> None:
    transport, membership = Transport(False), Membership(CLUSTER, [Member(1, "", ())])
    unknown_peers = UnknownPeers(1, membership, transport, lambda: 100.0)
    unknown_peers.check(PEER, STATED)
    membership.apply(ConfChange(ConfChangeType.ADD_VOTER, 2), Member(2, "", ()))
    unknown_peers.check(PEER, STATED)
    assert transport.questions.keys() == {2}
