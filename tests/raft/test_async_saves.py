"""Raft continues while a save is in flight, and runs ahead of its disk only within the restrictions."""

from random import Random

import pytest

from raft import confchange
from raft.config import Config
from raft.errors import ReadyOutstanding
from raft.messages import ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, Snapshot
from raft.rawnode import RawNode
from raft.storage import MemoryStorage

LIMIT = 1 << 20


class Member:
    def __init__(self, id_, members):
        self.storage = MemoryStorage(members)
        self.raw = RawNode(Config(id=id_, random=Random(id_)), self.storage)
        self.raw.enable_async_saves()
        self.raw.run_ahead(LIMIT)
        self.is_frozen, self.saving = False, None
        self.applied, self.reads = [], []

    def work(self):
        sent = []
        while self.raw.has_ready() or (self.saving and not self.is_frozen):
            if self.saving and not self.is_frozen:
                ready, self.saving = self.saving, None
                self.storage.save(ready.hard_state, ready.entries, ready.snapshot)
                sent += ready.persisted_messages
                self.raw.saved(ready)
                continue
            ready = self.raw.ready()
            sent += ready.messages
            if ready.hard_state or ready.entries or ready.snapshot:
                assert self.saving is None
                self.saving = ready
            else:
                sent += ready.persisted_messages
            for entry in ready.committed_entries:
                if entry.type == EntryType.CONF_CHANGE:
                    self.raw.apply_conf_change(confchange.decode(entry.data))
                elif entry.data:
                    self.applied.append(entry.data)
            self.reads += ready.read_states
            self.raw.advance(ready)
        return sent


class Group(dict):
    """Member 1 leads."""

    def __init__(self, voters=(1, 2, 3), learners=()):
        super().__init__({id_: Member(id_, ConfState(voters, learners)) for id_ in voters + learners})
        self[1].raw.campaign()
        self.settle()

    def settle(self):
        delivered = []
        while sent := [message for member in self.values() for message in member.work()]:
            delivered += sent
            for message in sent:
                if message.to in self:
                    self[message.to].raw.step(message)
        return delivered

    def write(self, data=b"x", times=1):
        for _ in range(times):
            self[1].raw.propose(data)
            self.settle()

    def tick(self, times):
        for _ in range(times):
            for member in self.values():
                member.raw.tick()
            self.settle()


@pytest.mark.parametrize("frozen", [1, 2])
@pytest.mark.parametrize(("size", "count"), [(1, 600), (50_000, 15), (300_000, 3)])
def test_a_member_with_a_frozen_disk_applies_what_the_others_have_saved(frozen, size, count):
    group = Group()
    group[frozen].is_frozen = True
    group.write(bytes(size), count)
    assert (len(group[frozen].applied), group[frozen].raw.durable_index) == (count, 1)


@pytest.mark.parametrize("frozen", [(1, 2), (2, 3), (1, 2, 3)])
def test_a_frozen_majority_commits_nothing_but_keeps_its_leader_and_confirms_reads(frozen):
    group = Group()
    for id_ in frozen:
        group[id_].is_frozen = True
    group.write(bytes(50_000), 5)
    group.tick(50)
    for member in group.values():
        member.raw.read_index(b"read")
        group.settle()
        assert (member.applied, member.reads, member.raw.term, member.raw.lead) == ([], [(1, b"read")], 1, 1)


@pytest.mark.parametrize("frozen", [1, 2])
def test_running_ahead_stops_at_the_limit_and_resumes_after_the_save(frozen):
    group = Group()
    group[frozen].is_frozen = True
    for _ in range(40):
        group.write(bytes(100_000))
        group.tick(1)
    assert len(group[frozen].applied) == 10
    assert group[2].raw.unsaved_bytes < 1.5 * LIMIT
    assert group[1].raw.commit == group[1].raw.applied
    group[frozen].is_frozen = False
    group.tick(1)
    assert [(len(member.applied), member.raw.unsaved_bytes) for member in group.values()] == [(40, 0)] * 3


def test_held_acknowledgements_are_merged_into_the_highest():
    group = Group()
    group[2].is_frozen = True
    group.write(times=100)
    group.tick(100)
    assert len(group[2].raw._raft.persisted_messages) <= 2
    group[2].is_frozen = False
    assert [message.index for message in group[2].work()] == [2, 101]


def test_a_frozen_leader_applies_no_membership_change_and_is_replaced():
    group = Group()
    group[1].is_frozen = True
    group[1].raw.propose_conf_change(ConfChange(ConfChangeType.ADD_LEARNER, 4))
    group.tick(60)
    assert group[2].raw.lead in (2, 3)
    assert [member.raw.conf_state.learners for member in group.values()] == [(), (4,), (4,)]


@pytest.mark.parametrize("with_snapshot", [False, True])
def test_entries_that_are_replaced_and_restored_during_their_save_reach_the_disk(with_snapshot):
    members = ConfState((1, 2, 3, 4, 5))
    member = Member(1, members)
    member.is_frozen = True
    entries = (Entry(1, 1), Entry(1, 2), Entry(1, 3), Entry(3, 4), Entry(3, 5), Entry(3, 6), Entry(3, 7))
    member.raw.step(Message(MessageType.APP, 1, 2, 1, entries=entries[:3]))
    member.work()
    member.raw.step(Message(MessageType.APP, 1, 3, 2, entries=(Entry(2, 1),)))
    if with_snapshot:
        member.raw.step(Message(MessageType.SNAP, 1, 2, 3, snapshot=Snapshot(1, 1, members)))
        member.raw.step(Message(MessageType.APP, 1, 2, 3, 1, 1, entries[1:]))
    else:
        member.raw.step(Message(MessageType.APP, 1, 2, 3, entries=entries))
    member.is_frozen = False
    member.work()
    assert tuple(member.storage.entries(2, 8, LIMIT)) == entries[1:]


def test_an_election_succeeds_at_the_first_attempt_if_each_save_takes_two_timeouts():
    group = Group()
    del group[1]
    group[2].is_frozen = group[3].is_frozen = True
    group[2].raw.step(Message(MessageType.TIMEOUT_NOW, 2, 1, 1))
    group.settle()
    for id_ in (2, 3):
        group.tick(20)
        group[id_].is_frozen = False
        group.settle()
    assert (group[3].raw.lead, group[3].raw.term) == (2, 2)


def test_calls_out_of_order_are_refused():
    with pytest.raises(ValueError, match="enable_async_saves"):
        RawNode(Config(id=1, random=Random(1)), MemoryStorage(ConfState((1,)))).run_ahead(1)
    raw = Group()[1].raw
    raw.propose(b"x")
    ready = raw.ready()
    with pytest.raises(ReadyOutstanding):
        raw.saved(ready)
    raw.advance(ready)
    with pytest.raises(ReadyOutstanding):
        raw.pause_saves(False)


@pytest.mark.parametrize(
    ("voters", "learners", "needs_heartbeats"),
    [((1, 2), (), False), ((1, 2, 3), (4, 5), False), ((1, 2, 3, 4), (), True), ((1, 3, 4), (2,), True)],
)
def test_a_follower_read_takes_one_round_trip_if_it_forms_a_quorum_with_the_leader(voters, learners, needs_heartbeats):
    group = Group(voters, learners)
    group[2].raw.read_index(b"read")
    assert (len(group.settle()) > 2) == needs_heartbeats
    assert group[2].reads == [(1, b"read")]


@pytest.mark.parametrize(("term", "is_changing"), [(0, False), (2, False), (1, True)])
def test_a_read_of_another_term_or_during_a_membership_change_needs_heartbeats(term, is_changing):
    leader = Group()[1]
    if is_changing:
        leader.raw.propose_conf_change(ConfChange(ConfChangeType.ADD_VOTER, 4))
    leader.raw.step(Message(MessageType.READ_INDEX, 1, 2, term, context=b"read"))
    assert {message.type for message in leader.work()} - {MessageType.APP} == {MessageType.HEARTBEAT}
