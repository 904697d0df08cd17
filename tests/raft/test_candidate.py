"""Votes: when they are given, when they are on disk, and which answers count."""

from __future__ import annotations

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
