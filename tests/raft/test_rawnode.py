"""What a `Ready` contains. With `announce=False`, a new commit index waits for the next entries."""

from __future__ import annotations

import pytest

from raft.messages import (
    ConfChange,
    ConfChangeType,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Ready,
    Role,
    Snapshot,
    SoftState,
)
from raft.rawnode import RawNode
from raft.storage import MemoryStorage
from tests.raft.network import Network
from tests.raft.test_paper import APP_RESP, lead, member

Pair = tuple[RawNode, MemoryStorage]


def appends(ready: Ready) -> list[tuple[int, int, int]]:
    return [(message.to, len(message.entries), message.commit) for message in ready.messages]


def committed(pair: Pair, index: int) -> Ready:
    """The Ready that follows when a majority has acknowledged `index`, without announcing it."""
    for follower in (2, 3):
        pair[0].step(Message(APP_RESP, 1, follower, 1, index=index))
    return pay(pair)


def pay(pair: Pair, *, announce: bool = False) -> Ready:
    raw, storage = pair
    ready = raw.ready(announce=announce)
    storage.save(ready.hard_state, ready.entries, ready.snapshot)
    raw.advance(ready)
    return ready


def test_without_announce_a_new_commit_index_is_neither_sent_nor_saved() -> None:
    pair = raw, _ = lead()
    ready = committed(pair, 1)
    assert [entry.index for entry in ready.committed_entries] == [1]
    assert (appends(ready), ready.hard_state) == ([], None)
    assert not raw.has_ready(announce=False)


def test_a_new_commit_index_is_sent_with_the_next_entries() -> None:
    pair = raw, _ = lead()
    committed(pair, 1)
    raw.propose(b"a")
    ready = pay(pair)
    assert appends(ready) == [(2, 1, 1), (3, 1, 1)]
    assert ready.hard_state == HardState(1, 1, 1)
    assert not raw.has_ready()


def test_with_announce_a_new_commit_index_is_sent_alone() -> None:
    pair = raw, _ = lead()
    committed(pair, 1)
    assert raw.has_ready()
    ready = pay(pair, announce=True)
    assert appends(ready) == [(2, 0, 1), (3, 0, 1)]
    assert (ready.hard_state, ready.must_sync) == (HardState(1, 1, 1), False)
    assert not raw.has_ready()


def test_a_lost_acknowledgement_is_asked_for_again_after_a_heartbeat():
    net = Network([1, 2, 3])
    net.elect(1)
    net.cut(3, 1, one_way=True)
    net.propose(1, b"a")
    net.heal()
    net.tick(members=[1])
    assert net[1].status().progress[3].match == 2


def test_a_member_that_waits_for_its_own_proposal_gets_the_commit_index_immediately() -> None:
    pair = raw, _ = lead()
    committed(pair, 1)
    raw.step(Message(MessageType.PROP, 1, 2, entries=raw_entry(b"from 2")))
    assert appends(pay(pair)) == [(2, 1, 1), (3, 1, 1)]
    assert appends(committed(pair, 2)) == [(2, 0, 2)]
    assert appends(pay(pair, announce=True)) == [(3, 0, 2)]


def test_a_follower_saves_the_commit_index_with_the_next_entries() -> None:
    pair = raw, _ = member()
    raw.step(Message(MessageType.APP, 1, 2, 1, 0, 0, raw_entry(b"a", term=1, index=1), 0))
    pay(pair)
    raw.step(Message(MessageType.APP, 1, 2, 1, 1, 1, (), 1))
    ready = pay(pair)
    assert [entry.index for entry in ready.committed_entries] == [1]
    assert ready.hard_state is None
    raw.step(Message(MessageType.APP, 1, 2, 1, 1, 1, raw_entry(b"b", term=1, index=2), 1))
    assert pay(pair).hard_state == HardState(1, 0, 1)


def raw_entry(data: bytes, *, term: int = 0, index: int = 0) -> tuple[Entry, ...]:
    return (Entry(term, index, EntryType.NORMAL, data),)


def test_a_member_that_starts_has_nothing_to_save() -> None:
    raw, _ = member(1, 2, vote=3)
    assert not raw.has_ready()


@pytest.mark.parametrize(
    "message",
    [
        Message(MessageType.HEARTBEAT, 1, 2, 2),
        Message(MessageType.APP, 1, 2, 1, entries=(Entry(1, 1),)),
        Message(MessageType.SNAP, 1, 2, 1, snapshot=Snapshot(5, 1, ConfState((1, 2, 3)))),
    ],
)
def test_a_new_term_entries_and_a_snapshot_must_each_be_synced(message: Message) -> None:
    raw, _ = member(term=1)
    raw.step(message)
    assert raw.ready(announce=False).must_sync


def test_a_snapshot_is_saved_together_with_its_commit_index() -> None:
    raw, _ = member(term=1)
    raw.step(Message(MessageType.SNAP, 1, 2, 1, snapshot=Snapshot(5, 1, ConfState((1, 2, 3)))))
    assert raw.ready(announce=False).hard_state == HardState(1, 0, 5)


def test_an_unchanged_state_is_not_reported_again() -> None:
    raw, _ = lead()
    raw.tick()
    ready = raw.ready()
    assert (ready.soft_state, ready.hard_state) == (None, None)


def test_a_change_without_any_message_is_work_for_the_caller() -> None:
    raw, _ = member()
    raw.read_index(b"dropped")
    assert raw.has_ready()
    raw, _ = member()
    raw.step(Message(APP_RESP, 1, 2, 5))
    assert raw.has_ready(), "a new term"
    learner = (net := Network(1, learners=[2]))[2]
    net.elect(1)
    while learner.lead:
        learner.tick()
    assert learner.has_ready()
    assert learner.ready().soft_state == SoftState(0, Role.FOLLOWER)


def test_an_empty_proposal_becomes_an_entry() -> None:
    pair = raw, _ = lead()
    raw.propose(b"")
    assert [(entry.index, entry.data) for entry in pay(pair).entries] == [(2, b"")]


def test_a_commit_index_that_a_follower_has_not_saved_is_work_for_the_caller() -> None:
    pair = raw, _ = member(1)
    raw.step(Message(MessageType.HEARTBEAT, 1, 2, 1, commit=1))
    pay(pair)
    assert (raw.has_ready(announce=False), raw.has_ready()) == (False, True)


def test_a_removed_follower_still_knows_its_leader() -> None:
    net = Network(3)
    net.elect(1)
    net[2].apply_conf_change(ConfChange(ConfChangeType.REMOVE, 2))
    assert net[2].lead == 1


def heartbeats(ready: Ready) -> dict[int, bytes]:
    return {message.to: message.context for message in ready.messages if message.type == MessageType.HEARTBEAT}


def read(pair: Pair) -> dict[int, bytes]:
    pair[0].read_index(b"read")
    return heartbeats(pay(pair))


def confirm(pair: Pair, follower: int, context: bytes) -> Ready:
    pair[0].step(Message(MessageType.HEARTBEAT_RESP, 1, follower, 1, context=context))
    return pay(pair)


def with_quickest(follower: int) -> Pair:
    pair = lead()
    committed(pair, 1)
    pay(pair, announce=True)
    asked = read(pair)
    assert asked.keys() == {2, 3}
    assert confirm(pair, follower, asked[follower]).read_states
    confirm(pair, 5 - follower, asked[follower])
    return pair


@pytest.mark.parametrize("quickest", [2, 3])
def test_without_announce_a_read_asks_only_the_quickest_majority(quickest: int) -> None:
    pair = raw, _ = with_quickest(quickest)
    for _ in range(3):
        asked = read(pair)
        assert asked.keys() == {quickest}
        assert confirm(pair, quickest, asked[quickest]).read_states
        assert not raw.has_ready()


@pytest.mark.parametrize("cause", ["announce", "entries", "tick"])
def test_the_other_followers_confirm_a_read_if_the_quickest_is_silent(cause: str) -> None:
    pair = raw, _ = with_quickest(2)
    read(pair)
    assert (raw.has_ready(announce=False), raw.has_announcement, raw.has_ready()) == (False, True, True)
    if cause == "entries":
        raw.propose(b"x")
    elif cause == "tick":
        raw.tick()
    asked = heartbeats(pay(pair, announce=cause == "announce"))
    assert confirm(pair, 3, asked[3]).read_states
    assert read(pair).keys() == {3}


def test_reads_cause_at_most_one_message_without_entries_in_a_tick() -> None:
    pair = raw, _ = with_quickest(2)
    raw.propose(b"lost on its way")
    pay(pair)
    for _ in range(2):
        assert [len(confirm(pair, 2, read(pair)[2]).messages) for _ in range(3)] == [1, 0, 0]
        raw.tick()
