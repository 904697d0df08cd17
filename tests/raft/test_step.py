"""Which messages a member accepts, depending on their content, their term and its role."""

from __future__ import annotations

import pytest

from raft.errors import InvalidMessage, ProposalDropped
from raft.messages import (
    ConfState,
    Message,
    MessageType,
    Snapshot,
)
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
