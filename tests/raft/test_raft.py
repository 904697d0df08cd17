"""What a member keeps and what it forgets when it starts or changes its role."""

from __future__ import annotations

from random import Random

import pytest

from raft.config import Config
from raft.errors import ProposalDropped, StorageError
from raft.messages import (
    ConfState,
    HardState,
    Message,
    MessageType,
    ReadState,
    Role,
    Snapshot,
)
from raft.rawnode import RawNode
from raft.storage import MemoryStorage
from tests.raft.network import Network
from tests.raft.test_paper import APP_RESP, VOTE, answer, entries, lead, member, settle


def test_inconsistent_data_is_rejected_at_the_start() -> None:
    with pytest.raises(StorageError):
        member(1, commit=2)
    storage = MemoryStorage(ConfState((1,)))
    storage.save(HardState(1), entries(2), None)
    with pytest.raises(StorageError):
        RawNode(Config(id=1, random=Random(1)), storage)


def test_a_vote_stays_valid_after_a_change_of_role_in_the_same_term() -> None:
    raw, storage = member()
    answer(raw, storage, Message(VOTE, 1, 2, 1))
    raw._raft.become_pre_candidate()
    raw._raft.become_follower(1, 0)
    assert answer(raw, storage, Message(VOTE, 1, 3, 1)).reject
    assert storage.initial_state()[0] == HardState(1, 2, 0)


def test_members_with_different_seeds_have_different_election_timeouts() -> None:
    timeouts = {node.raw._raft.election_timeout for node in Network(7).nodes.values()}
    assert len(timeouts) > 1


def test_a_pre_candidate_forgets_leader_and_votes_and_keeps_its_term() -> None:
    net = Network(3)
    net.elect(1)
    raw = net[2]
    vote = raw.status().vote
    raw.campaign()
    assert (raw.role, raw.lead, raw.term, raw.status().vote) == (Role.PRE_CANDIDATE, 0, 1, vote)
    assert raw._raft.tracker.votes == {2: True}


def test_committed_entries_no_longer_count_for_the_limit_of_uncommitted_bytes() -> None:
    net = Network(3, max_uncommitted_bytes=10)
    leader = net.elect(1)
    for _ in range(50):
        leader.propose(b"12345678")
        with pytest.raises(ProposalDropped):
            leader.propose(b"123")
        net.stabilize()
    assert leader._raft.uncommitted_bytes == 0
    leader.propose(b"one larger than the limit goes alone")


def test_uncommitted_entries_of_earlier_leaders_count() -> None:
    net = Network(3, max_uncommitted_bytes=10)
    net.elect(1)
    net.isolate(1)
    net[1].propose(b"12345678")
    net.stabilize()
    net.heal()
    for node in net.nodes.values():
        node.start()
    net.lose(APP_RESP)
    leader = net.elect(1)
    with pytest.raises(ProposalDropped):
        leader.propose(b"123")


@pytest.mark.parametrize("member", [1, 2])
def test_callers_are_told_when_a_change_of_leader_drops_their_reads(member: int) -> None:
    net = Network(3)
    net.elect(1)
    net.isolate(1)
    net[member].read_index(b"r")
    net.tick(40)
    assert net.nodes[member].read_states == [ReadState(0, b"r")]


def test_a_member_that_leads_again_has_forgotten_its_earlier_leadership() -> None:
    """Its uncommitted entry was committed by another leader, and its transfer is over."""
    net = Network(3, max_uncommitted_bytes=10)
    first = net.elect(1)
    first.propose(b"12345678")
    first.transfer_leader(3)
    net.lose(MessageType.APP_RESP)
    net.stabilize()
    net.heal()
    net[2].step(Message(MessageType.TIMEOUT_NOW, 2, 1, 1))
    net.stabilize()
    net[2].transfer_leader(1)
    net.stabilize(until=lambda: first.role == Role.LEADER)
    assert [peer.match for peer in first.status().progress.values()] == [0, 0]
    first.propose(b"12345678")


def test_a_leader_that_steps_down_reports_only_its_own_reads_as_dropped_and_only_once() -> None:
    raw, _ = lead()
    raw.read_index(b"own")
    raw.step(Message(MessageType.READ_INDEX, 1, 2, context=b"forwarded"))
    for term in (2, 3):
        raw.step(Message(MessageType.HEARTBEAT, 1, 2, term))
    assert raw.ready().read_states == (ReadState(0, b"own"),)


def test_a_follower_reports_a_dropped_read_only_once() -> None:
    raw, _ = member()
    raw.step(Message(MessageType.HEARTBEAT, 1, 2, 1))
    raw.read_index(b"read")
    raw.step(Message(MessageType.HEARTBEAT, 1, 3, 2))
    assert raw.ready().read_states == (ReadState(0, b"read"),)


def test_a_member_that_a_snapshot_adds_takes_part_in_the_cluster() -> None:
    raw = RawNode(Config(id=1, random=Random(1)), storage := MemoryStorage())
    raw.step(Message(MessageType.SNAP, 1, 2, 1, snapshot=Snapshot(5, 1, ConfState((1, 2)))))
    settle(raw, storage)
    raw.propose(b"a")
    assert raw.conf_state == ConfState((1, 2))
    assert [message.type for message in settle(raw, storage)] == [MessageType.PROP]


def test_the_time_of_its_election_does_not_count_against_a_new_leader() -> None:
    raw, storage = member()
    raw.campaign()
    settle(raw, storage)
    for _ in range(9):
        raw.tick()
    raw.step(Message(MessageType.VOTE_RESP, 1, 2, 1))
    raw.tick()
    assert raw.role == Role.LEADER
