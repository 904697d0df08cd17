"""Votes: when they are given, when they are on disk, and which answers count."""

from __future__ import annotations

import pytest

from raft.messages import ConfChange, ConfChangeType, Message, MessageType, Role
from tests.raft.network import Network
from tests.raft.test_paper import HEARTBEAT, VOTE, VOTE_RESP, member, settle


def test_a_vote_in_a_known_term_is_synced_before_it_is_sent() -> None:
    raw, _ = member(term=2)
    raw.step(Message(VOTE, 1, 2, 2))
    ready = raw.ready(announce=False)
    assert (ready.hard_state, ready.must_sync) == ((2, 2, 0), True)


def test_a_member_that_has_voted_gives_the_candidate_a_whole_election_timeout() -> None:
    raw, _ = member(term=2)
    for _ in range(3):
        raw.step(Message(VOTE, 1, 2, 2))
        for _ in range(9):
            raw.tick()
    assert raw.role == Role.FOLLOWER


def test_a_member_that_knows_the_leader_of_a_term_gives_no_vote_in_it() -> None:
    raw, storage = member(term=2)
    raw.step(Message(HEARTBEAT, 1, 2, 2))
    raw.step(Message(VOTE, 1, 3, 2))
    assert [message.reject for message in settle(raw, storage) if message.type == VOTE_RESP] == [True]


def test_a_pre_vote_for_an_earlier_election_does_not_count() -> None:
    net = Network(3)
    net.elect(1)
    net[2].campaign()
    net[2].step(Message(MessageType.PRE_VOTE_RESP, 2, 3, net[2].term))
    assert net[2].role == Role.PRE_CANDIDATE


def test_the_commit_index_of_a_rejection_does_not_commit_another_entry() -> None:
    raw, _ = member(1, term=2)
    raw.step(Message(VOTE_RESP, 1, 2, 2, log_term=2, commit=1, reject=True))
    assert raw.commit == 0


def test_a_candidate_that_is_removed_gives_up() -> None:
    raw, _ = member()
    raw.campaign()
    raw.apply_conf_change(ConfChange(ConfChangeType.REMOVE, 1))
    assert raw.role == Role.FOLLOWER


def test_a_leader_starts_no_election() -> None:
    leader = Network(3).elect(1)
    leader.campaign()
    assert leader.role == Role.LEADER


def test_learners_are_not_asked_for_their_votes() -> None:
    net = Network(2, learners=[3])
    net.elect(1)
    assert {message.to for message in net.sent(MessageType.PRE_VOTE, VOTE)} == {2}


def test_a_candidate_continues_when_another_member_is_removed() -> None:
    raw, _ = member()
    raw.campaign()
    raw.apply_conf_change(ConfChange(ConfChangeType.REMOVE, 3))
    assert raw.role == Role.CANDIDATE


def test_only_the_first_answer_of_a_voter_counts() -> None:
    raw, storage = member(voters=5)
    raw.campaign()
    settle(raw, storage)
    for voter, reject in ((2, False), (2, True), (3, False)):
        raw.step(Message(VOTE_RESP, 1, voter, 1, reject=reject))
    assert raw.role == Role.LEADER


def test_a_pre_candidate_gives_up_when_a_majority_rejects_it() -> None:
    net = Network(3)
    term = net.elect(1).term
    net[2].campaign()
    for voter, role in ((1, Role.PRE_CANDIDATE), (3, Role.FOLLOWER)):
        net[2].step(Message(MessageType.PRE_VOTE_RESP, 2, voter, term, reject=True))
        assert net[2].role == role


@pytest.mark.parametrize(("planned_term", "reject"), [(2, True), (3, False)])
def test_a_member_that_has_voted_grants_a_pre_vote_only_for_a_later_term(planned_term: int, reject: bool) -> None:
    raw, storage = member(term=2, vote=3)
    raw.step(Message(MessageType.PRE_VOTE, 1, 2, planned_term))
    assert [message.reject for message in settle(raw, storage)] == [reject]


@pytest.mark.parametrize(("check_quorum", "ticks", "vote"), [(True, 9, 0), (True, 10, 3), (False, 0, 3)])
def test_a_follower_protects_its_leader_for_one_election_timeout(check_quorum: bool, ticks: int, vote: int) -> None:
    follower = Network(3, check_quorum=check_quorum)[2]
    follower.step(Message(HEARTBEAT, 2, 1, 1))
    for _ in range(ticks):
        follower.tick()
    follower.step(Message(VOTE, 2, 3, 2))
    assert follower.status().vote == vote


def test_each_election_begins_after_a_new_random_time_of_one_to_two_timeouts() -> None:
    """Otherwise, two members with the same timeout could split the votes forever."""
    raw, _ = member()
    terms = []
    for _ in range(1000):
        raw.tick()
        terms.append(raw.term)
    lengths = {terms.count(term) for term in range(1, raw.term)}
    assert len(lengths) > 1
    assert (min(lengths), max(lengths)) == (10, 19)


@pytest.mark.parametrize("request_type", [MessageType.PRE_VOTE, VOTE])
def test_a_follower_that_hears_from_its_leader_answers_no_candidate(request_type: MessageType) -> None:
    raw, storage = member(term=1)
    raw.step(Message(HEARTBEAT, 1, 2, 1))
    settle(raw, storage)
    raw.step(Message(request_type, 1, 3, 2))
    assert settle(raw, storage) == []
