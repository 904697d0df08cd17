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
    ReadState,
    Role,
)
from raft.rawnode import RawNode
from raft.storage import MemoryStorage
from tests.raft.network import Network
from tests.raft.test_paper import APP_RESP, VOTE, answer, entries, member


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


@pytest.mark.parametrize("who", [1, 2])
def test_callers_are_told_when_a_change_of_leader_drops_their_reads(who: int) -> None:
    net = Network(3)
    net.elect(1)
    net.isolate(1)
    net[who].read_index(b"r")
    net.tick(40)
    assert net.nodes[who].read_states == [ReadState(0, b"r")]
