"""Which messages a member accepts, depending on their content, their term and its role."""

from __future__ import annotations

import pytest

from raft.errors import InvalidMessage, ProposalDropped
from raft.messages import (
    ConfState,
    Entry,
    Message,
    MessageType,
    Role,
    Snapshot,
)
from raft.step import MAX_NUMBER
from tests.raft.network import Network
from tests.raft.test_paper import APP, APP_RESP, answer, entries, lead, member

PRE_VOTE, PRE_VOTE_RESP = MessageType.PRE_VOTE, MessageType.PRE_VOTE_RESP
HEARTBEAT_RESP, SNAP, PROP = MessageType.HEARTBEAT_RESP, MessageType.SNAP, MessageType.PROP
READ_INDEX, READ_INDEX_RESP = MessageType.READ_INDEX, MessageType.READ_INDEX_RESP


@pytest.mark.parametrize(
    "message",
    [
        Message(APP_RESP, 1, 2, 1, index=99),
        Message(HEARTBEAT_RESP, 1, 2, 1, log_term=5),
        Message(APP_RESP, 1, 2, 1, index=-1),
        Message(APP_RESP, 7, 2, 1),
        Message(APP_RESP, 1, 1, 1),
        Message(APP_RESP, 1, 0, 1),
        Message(APP_RESP, 1, 2, 0),
        Message(99, 1, 2, 1),
        Message(APP, 1, 2, 1 << 64),
        Message(APP, 1, 2, 2, entries=entries(1, first=3)),
        Message(APP, 1, 2, 2, entries=entries(2, 1)),
        Message(APP, 1, 2, 2, entries=entries(3)),
        Message(APP, 1, 2, 2, log_term=1),
        Message(SNAP, 1, 2, 2),
        Message(SNAP, 1, 2, 2, snapshot=Snapshot(3, 3, ConfState((1, 2)))),
        Message(SNAP, 1, 2, 2, snapshot=Snapshot(3, 1, ConfState())),
        Message(SNAP, 1, 2, 2, snapshot=Snapshot(3, 1, ConfState((1, 2), (2,)))),
        Message(PROP, 1, 2),
        Message(PROP, 1, 2, entries=(entries(1)[0]._replace(type=7),)),
    ],
)
def test_an_invalid_message_raises_and_changes_nothing(message: Message) -> None:
    raw, _ = lead()
    before = raw.status()
    with pytest.raises(InvalidMessage):
        raw.step(message)
    assert raw.status() == before
    assert not raw.has_ready()


def test_a_pre_candidate_of_an_old_term_learns_the_new_one() -> None:
    raw, storage = member(3)
    sent = answer(raw, storage, Message(PRE_VOTE, 1, 2, 2))
    assert (sent.type, sent.reject, sent.term) == (PRE_VOTE_RESP, True, 3)


def test_a_forwarded_proposal_is_not_forwarded_again() -> None:
    net = Network(3)
    net.elect(1)
    with pytest.raises(ProposalDropped):
        net[2].step(Message(PROP, 2, 3, entries=entries(1)))


def test_a_follower_rejects_forwarded_reads() -> None:
    raw, storage = member(1)
    sent = answer(raw, storage, Message(READ_INDEX, 1, 2, context=b"12345678"))
    assert (sent.type, sent.index, sent.context) == (READ_INDEX_RESP, 0, b"12345678")


@pytest.mark.parametrize(
    "message",
    [
        Message(APP, 1, 2, 2, commit=MAX_NUMBER + 1),
        Message(APP, 1, 2, 2, log_term=1, index=MAX_NUMBER + 1),
        Message(APP_RESP, 1, 2, 2, reject=True, reject_hint=-1),
        Message(APP, 1, 2, 2, entries=(Entry(0, 1),)),
        Message(APP, 1, 2, 2, entries=(Entry(1, 1, type=7),)),
        Message(SNAP, 1, 2, 2, snapshot=Snapshot(0, 1, ConfState((1, 2)))),
        Message(SNAP, 1, 2, 2, snapshot=Snapshot(3, 1, ConfState((0, 1)))),
    ],
)
def test_a_follower_refuses_numbers_that_it_could_not_store(message: Message) -> None:
    raw, _ = member()
    with pytest.raises(InvalidMessage):
        raw.step(message)
    assert not raw.has_ready()


@pytest.mark.parametrize("role", [Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE])
def test_without_a_leader_no_role_keeps_a_caller_waiting(role: Role) -> None:
    net = Network(3, pre_vote=role == Role.PRE_CANDIDATE)
    if role != Role.FOLLOWER:
        net[1].campaign()
    with pytest.raises(ProposalDropped):
        net[1].propose(b"a")
    net[1].step(Message(READ_INDEX, 1, 2, context=b"read"))
    assert [message.index for message in net.nodes[1].process() if message.type == READ_INDEX_RESP] == [0]


def test_a_rejected_pre_vote_brings_the_newer_term() -> None:
    raw = Network(3)[1]
    raw.campaign()
    raw.step(Message(PRE_VOTE_RESP, 1, 2, 5, reject=True))
    assert (raw.role, raw.term) == (Role.FOLLOWER, 5)


def test_a_leader_takes_no_commit_index_from_a_late_rejection_of_its_election() -> None:
    raw, _ = lead(1)
    raw.step(Message(MessageType.VOTE_RESP, 1, 3, 2, log_term=1, commit=1, reject=True))
    assert raw.commit == 0


def test_a_snapshot_without_a_term_is_refused() -> None:
    raw, _ = member()
    with pytest.raises(InvalidMessage):
        raw.step(Message(SNAP, 1, 2, 2, snapshot=Snapshot(3, 0, ConfState((1, 2)))))


def test_an_answer_of_an_old_term_gets_no_answer() -> None:
    raw, _ = member(3)
    raw.step(Message(APP_RESP, 1, 2, 2))
    assert not raw.has_ready()
