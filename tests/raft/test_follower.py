"""A follower: what it accepts from the leader and from others, and what it forwards."""

from __future__ import annotations

import pytest

from raft.errors import ConfChangeRefused, ProposalDropped
from raft.messages import (
    ConfChange,
    ConfChangeType,
    ConfState,
    Entry,
    EntryType,
    Message,
    MessageType,
    ReadState,
    Role,
    Snapshot,
)
from tests.raft.network import Network
from tests.raft.test_paper import member, settle


def test_a_learner_knows_no_leader_while_it_hears_from_none() -> None:
    net = Network(3, learners=[4])
    net.elect(1)
    net.isolate(4)
    net.tick(20)
    assert net[4].status().lead == 0
    net.heal()
    net.tick(1)
    assert net[4].status().lead == 1


@pytest.mark.parametrize(
    "message",
    [
        Message(MessageType.APP, 1, 2, 1, commit=7),
        Message(MessageType.SNAP, 1, 2, 1, snapshot=Snapshot(7, 1, ConfState((1, 2, 3)))),
    ],
)
def test_appends_and_snapshots_tell_what_the_leader_has_committed(message: Message) -> None:
    raw, _ = member()
    raw.step(message)
    assert raw.received_commit == 7


def test_only_the_leader_can_confirm_a_read_or_hand_over() -> None:
    net = Network(3)
    term = net.elect(1).term
    net[2].read_index(b"read")
    (request,) = net.nodes[2].process()
    net[2].step(Message(MessageType.READ_INDEX_RESP, 2, 3, term, index=1, context=request.context))
    net[2].step(Message(MessageType.TIMEOUT_NOW, 2, 3, term))
    net.collect()
    assert (net.nodes[2].read_states, net[2].role) == ([], Role.FOLLOWER)


@pytest.mark.parametrize(
    ("entry", "commit"),
    [
        (Entry(2, 1, EntryType.NORMAL, b""), 1),
        (Entry(1, 1, EntryType.NORMAL, b"of an earlier leader"), 0),
        (Entry(2, 1, EntryType.CONF_CHANGE, b""), 0),
        (None, 0),
    ],
)
def test_a_read_index_commits_the_leaders_entries_but_no_membership_change(entry: Entry | None, commit: int) -> None:
    raw, _ = member()
    raw.step(Message(MessageType.APP, 1, 2, 2, entries=(entry,) if entry else ()))
    raw.step(Message(MessageType.READ_INDEX_RESP, 1, 2, 2, index=1))
    assert (raw.lead, raw.commit) == (2, commit)


def test_a_follower_keeps_a_limited_number_of_reads() -> None:
    net = Network(3, max_waiting_reads=2)
    net.elect(1)
    for context in (b"a", b"b", b"c"):
        net[2].read_index(context)
    net.collect()
    assert net.nodes[2].read_states == [ReadState(0, b"c")]


def test_a_learner_that_loses_its_leader_reports_its_reads_as_dropped() -> None:
    net = Network(1, learners=[2])
    net.elect(1)
    while net[2].lead:
        net.nodes[2].read_states.clear()
        net[2].read_index(b"read")
        net[2].tick()
    assert net[2].ready().read_states


def test_a_follower_cannot_request_the_leadership_for_another_member() -> None:
    net = Network(3)
    net.elect(1)
    net[2].transfer_leader(3)
    net.stabilize()
    assert net.leaders == [1]


def test_a_follower_forwards_no_invalid_change_and_a_removed_one_nothing() -> None:
    net = Network(3)
    net.elect(1)
    with pytest.raises(ConfChangeRefused):
        net[2].propose_conf_change(ConfChange(ConfChangeType.REMOVE, 0))
    net[2].apply_conf_change(ConfChange(ConfChangeType.REMOVE, 2))
    with pytest.raises(ProposalDropped):
        net[2].propose(b"a")


def test_a_snapshot_that_arrives_while_an_older_one_is_saved_is_saved_too() -> None:
    raw, storage = member()
    older, newer = (Snapshot(index, 1, ConfState((1, 2, 3))) for index in (5, 9))
    raw.step(Message(MessageType.SNAP, 1, 2, 1, snapshot=older))
    ready = raw.ready()
    raw.step(Message(MessageType.SNAP, 1, 2, 1, snapshot=newer))
    storage.save(ready.hard_state, ready.entries, ready.snapshot)
    raw.advance(ready)
    settle(raw, storage)
    assert storage.snapshot() == newer


def test_a_rejection_skips_the_entries_of_terms_that_the_leader_does_not_have_there() -> None:
    raw, storage = member(1, 1, 3, 3, 3)
    raw.step(Message(MessageType.APP, 1, 2, 4, log_term=2, index=5))
    (rejection,) = settle(raw, storage)
    assert (rejection.reject_hint, rejection.log_term) == (2, 1)


@pytest.mark.parametrize(
    "late",
    [
        Message(MessageType.APP, 1, 2, 1, commit=3),
        Message(MessageType.HEARTBEAT, 1, 2, 1),
        Message(MessageType.SNAP, 1, 2, 1, snapshot=Snapshot(3, 1, ConfState((1, 2, 3)))),
    ],
)
def test_a_late_message_does_not_lower_the_received_commit_index(late: Message) -> None:
    raw, _ = member()
    raw.step(Message(MessageType.APP, 1, 2, 1, commit=7))
    raw.step(late)
    assert raw.received_commit == 7


def test_a_follower_without_a_leader_sends_no_request_for_the_leadership() -> None:
    raw, storage = member()
    raw.transfer_leader(1)
    assert settle(raw, storage) == []


def test_a_restarted_follower_ignores_the_answer_to_a_read_from_before() -> None:
    net = Network(3)
    net.elect(1)
    requests = []
    for _ in range(2):
        net.restart(2)
        net.tick(1)
        net[2].read_index(b"read")
        requests += net.nodes[2].process()
    net[2].step(Message(MessageType.READ_INDEX_RESP, 2, 1, 1, index=1, context=requests[0].context))
    net.collect()
    assert net.nodes[2].read_states == []


def test_a_late_snapshot_from_before_the_first_entry_changes_nothing() -> None:
    raw, storage = member()
    for index in (9, 5):
        raw.step(Message(MessageType.SNAP, 1, 2, 1, snapshot=Snapshot(index, 1, ConfState((1, 2, 3)))))
        settle(raw, storage)
    assert (raw.commit, storage.last_index) == (9, 9)


def test_the_answer_to_an_old_snapshot_acknowledges_only_committed_entries() -> None:
    """The later entries may differ from those of the leader, which would count them for its majority."""
    raw, storage = member(1, 1, 1, 1, commit=2)
    raw.step(Message(MessageType.SNAP, 1, 2, 2, snapshot=Snapshot(1, 1, ConfState((1, 2, 3)))))
    assert [message.index for message in settle(raw, storage)] == [2]


def test_the_hint_of_a_rejection_is_not_after_the_rejected_position() -> None:
    raw, storage = member(1, 1, 1, 1)
    raw.step(Message(MessageType.APP, 1, 2, 2, log_term=2, index=2))
    assert [message.reject_hint for message in settle(raw, storage)] == [2]


def test_a_forwarded_proposal_names_its_sender() -> None:
    """A member accepts a message only from the connection of its sender."""
    net = Network(3)
    net.elect(1)
    net.propose(2, b"a")
    assert [message.sender for message in net.sent(MessageType.PROP)] == [2]
