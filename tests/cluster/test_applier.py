"""The applier: positions, membership entries and the contents of a snapshot."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple
from unittest.mock import Mock

import pytest

from cluster.applier import TURN_NS, Applier, is_readable
from cluster.codec import Kind, Payload, pack_commands, pack_payload, pack_value, unpack_value, with_prefix
from cluster.members.cluster_version import ClusterVersion, ProgramTooOld
from cluster.members.membership import Member, MemberExists, Membership
from cluster.proposals import Proposal, Proposals
from cluster.state_machine import Position, UnknownCommand
from raft import confchange
from raft.messages import ConfChange, ConfChangeType, ConfState, Entry, EntryType, Snapshot

A = Member(1, "a", ("http://a:1",))
B = Member(2, "", ("http://b:1",))


class Recorder:
    """A state machine that records its calls."""

    def __init__(self) -> None:
        self.applied: list[tuple[Any, Position]] = []
        self.membership_changes: list[Position] = []

    def apply(self, commands: Sequence[Any], position: Position) -> Sequence[Any]:
        if "from the future" in commands:
            raise UnknownCommand("unknown command")
        self.applied += [(command, position) for command in commands]
        return [f"did {command}" for command in commands]

    def membership_changed(self, position: Position) -> None:
        self.membership_changes.append(position)

    def dump(self) -> Iterator[bytes]:
        yield pack_value([command for command, _ in self.applied])

    def load(self, pieces: Iterable[bytes]) -> None:
        self.applied = [(piece, Position(0, 0, 0)) for piece in pieces]


class Saved(NamedTuple):
    header: bytes
    dumped: list[bytes]

    def pieces(self) -> list[bytes]:
        return self.dumped


class Bench:
    def __init__(self) -> None:
        self.machine = Recorder()
        self.membership = Membership(9, [A])
        self.proposals = Proposals()
        self.version = ClusterVersion("0.2.9")
        self.configured: list[ConfChange | None] = []
        self.snapshots: dict[int, Saved] = {}
        self.applier = Applier(
            self.machine,
            self.membership,
            self.proposals,
            self._configure,
            lambda snapshot: self.snapshots[snapshot.index],
            self.version,
        )

    def _configure(self, change: ConfChange | None) -> ConfState:
        self.configured.append(change)
        return ConfState(self.membership.voters)

    def wait_for(self, proposal_id: int) -> list[Any]:
        answers: list[Any] = []
        self.proposals.wait(Proposal(proposal_id, b"", [answers.append], begun=0.0), term=1)
        return answers


def commands(index: int, stamp: int, *what: str, proposal_id: int = 7) -> Entry:
    return Entry(
        1, index, EntryType.NORMAL, with_prefix(stamp, pack_commands(proposal_id, [pack_value(w) for w in what]))
    )


def conf_change(index: int, type_: ConfChangeType, member: Member, proposal_id: int = 8) -> Entry:
    change = ConfChange(type_, member.id, pack_value([proposal_id, member]))
    return Entry(1, index, EntryType.CONF_CHANGE, confchange.encode(change))


def test_commands_are_applied_with_the_position_of_their_entry() -> None:
    bench = Bench()
    answers = bench.wait_for(7)
    bench.applier.apply([commands(3, 500, "x")])
    assert bench.machine.applied == [("x", Position(3, 1, 500))]
    assert answers == ["did x"]
    assert (bench.applier.applied_index, bench.applier.applied_term, bench.applier.applied_commands) == (3, 1, 1)


def test_time_does_not_go_back_with_a_slow_clock_of_a_new_leader() -> None:
    bench = Bench()
    bench.applier.apply([commands(3, 500, "x"), commands(4, 400, "y")])
    assert [position.now_ns for _, position in bench.machine.applied] == [500, 500]


def test_the_empty_entry_of_a_new_leader_only_changes_the_position() -> None:
    bench = Bench()
    bench.applier.apply([Entry(5, 3)])
    assert (bench.applier.applied_index, bench.applier.applied_term) == (3, 5)
    assert bench.machine.applied == []


def test_a_membership_entry_changes_the_membership_and_raft() -> None:
    bench = Bench()
    answers = bench.wait_for(8)
    bench.applier.apply([conf_change(3, ConfChangeType.ADD_VOTER, B)])
    assert bench.membership.voters == (1, 2)
    assert [change.node_id for change in bench.configured if change] == [2]
    assert answers == [None]
    assert len(bench.machine.membership_changes) == 1


def test_the_second_of_two_equal_membership_changes_is_refused() -> None:
    bench = Bench()
    bench.applier.apply([conf_change(3, ConfChangeType.ADD_VOTER, B)])
    answers = bench.wait_for(9)
    bench.applier.apply([conf_change(4, ConfChangeType.ADD_VOTER, B, proposal_id=9)])
    assert bench.configured[-1] is None
    assert isinstance(answers[0], MemberExists)
    assert len(bench.machine.membership_changes) == 1


def test_published_names_and_urls_are_in_the_membership() -> None:
    bench = Bench()
    answers = bench.wait_for(5)
    payload = Payload(Kind.ATTRIBUTES, 5, [A.id, "new", ["http://a:2"]])
    bench.applier.apply([Entry(1, 3, EntryType.NORMAL, with_prefix(1, pack_payload(payload)))])
    assert bench.membership.get(A.id) == A._replace(name="new", client_urls=("http://a:2",))
    assert answers == [None]


def test_a_snapshot_contains_membership_time_and_state() -> None:
    source = Bench()
    source.applier.apply([commands(3, 500, "x"), conf_change(4, ConfChangeType.ADD_VOTER, B)])
    target = Bench()
    target.snapshots[4] = Saved(source.applier.header(), list(source.machine.dump()))
    answers = target.wait_for(7)
    target.applier.restore(Snapshot(4, 1, ConfState((1, 2))))
    assert target.membership.pack() == source.membership.pack()
    assert target.machine.applied[0][0] == pack_value(["x"])
    assert (target.applier.applied_index, target.applier.stamp_ns) == (4, 500)
    assert answers == []
    target.proposals.repeat_lost(applied_term=99)
    assert target.proposals.take_due() == (), "the snapshot may hold the write"


def test_a_promotion_is_not_an_event_of_the_state_machine() -> None:
    bench = Bench()
    bench.applier.apply([conf_change(3, ConfChangeType.ADD_LEARNER, B)])
    assert list(bench.membership.voters) == [1]
    bench.applier.apply([conf_change(4, ConfChangeType.ADD_VOTER, B)])
    assert list(bench.membership.voters) == [1, 2]
    assert len(bench.machine.membership_changes) == 1


def entry(index: int, kind: int, body: Any) -> Entry:
    return Entry(1, index, EntryType.NORMAL, with_prefix(1, pack_payload(Payload(kind, 5, body))))


def test_an_entry_raises_the_clusters_version_and_snapshots_carry_it() -> None:
    source, target = Bench(), Bench()
    old_header = source.applier.header()
    answers = source.wait_for(5)
    source.applier.apply([entry(3, Kind.VERSION, "0.2.0")])
    assert answers == [None]
    target.snapshots[3] = Saved(source.applier.header(), [])
    target.applier.restore(Snapshot(3, 1, ConfState((1,))))
    assert str(target.version.current) == "0.2.0"
    target.snapshots[4] = Saved(old_header, [])
    target.applier.restore(Snapshot(4, 1, ConfState((1,))))
    assert str(target.version.current) == "0.2.0"


def test_a_snapshot_is_as_the_first_release_reads_it_until_the_version_is_raised() -> None:
    membership, stamp_ns = unpack_value(Bench().applier.header())
    assert (membership, stamp_ns) == ([9, [[1, "a", ["http://a:1"], [], False]], []], 0)


@pytest.mark.parametrize("kind", [Kind.COMMANDS, Kind.VERSION, 99])
def test_an_entry_of_a_newer_program_stops_the_member_and_names_both_versions(kind: int) -> None:
    bench = Bench()
    bench.applier.apply([entry(3, Kind.VERSION, "0.2.0")])
    with pytest.raises(ProgramTooOld, match=r"version 0\.2\.9\b.*version 0\.2\.0|version 0\.3\.0.*version 0\.2\.9"):
        bench.applier.apply([entry(4, kind, "0.3.0" if kind == Kind.VERSION else ["from the future"])])
    assert bench.applier.applied_index == 3


def test_commands_and_bytes_are_counted_for_the_next_snapshot() -> None:
    bench, entries = Bench(), [commands(3, 500, "x", "y"), commands(4, 500, "z")]
    bench.applier.apply(entries)
    assert bench.applier.applied_commands == 3
    assert bench.applier.applied_bytes == sum(len(each.data) for each in entries)


def test_after_a_snapshot_the_position_is_that_of_the_snapshot() -> None:
    bench = Bench()
    bench.snapshots[4] = Saved(bench.applier.header(), [])
    bench.applier.restore(Snapshot(4, 3, ConfState((1,))))
    assert (bench.applier.applied_index, bench.applier.applied_term) == (4, 3)


def test_a_published_name_is_an_event_of_the_state_machine() -> None:
    """As in etcd, it uses a store index."""
    bench = Bench()
    bench.applier.apply([entry(3, Kind.ATTRIBUTES, [A.id, "new", []])])
    assert bench.machine.membership_changes == [Position(3, 1, 1)]


@pytest.mark.parametrize("type_", [ConfChangeType.UPDATE, ConfChangeType.REMOVE])
def test_a_change_of_a_known_member_is_an_event_of_the_state_machine(type_: ConfChangeType) -> None:
    bench = Bench()
    bench.applier.apply([commands(3, 500, "x"), conf_change(4, type_, A)])
    assert bench.machine.membership_changes == [Position(4, 1, 500)]


def test_valid_entries_of_all_kinds_are_readable() -> None:
    valid = [entry(3, Kind.ATTRIBUTES, [A.id, "new", []]), entry(3, Kind.VERSION, "0.2.0")]
    assert all(map(is_readable, [*valid, commands(3, 500, "x"), conf_change(3, ConfChangeType.REMOVE, A)]))


def test_it_pauses_between_commands_but_not_in_the_log_from_before_the_start() -> None:
    bench = Bench()
    machine, answers = bench.machine, []
    bench.proposals.wait(Proposal(9, b"", [answers.append] * 2, begun=0.0), term=1)
    machine.is_divisible = True
    parts = bench.membership, bench.proposals, bench._configure, None, bench.version
    applier = Applier(machine, *parts, lambda: len(machine.applied) * TURN_NS, pauses_after=1)
    applier.apply([commands(1, 5, "a", "b")])
    assert applier.applied_index == 1
    for expected in [(3, 1, True), (4, 2, False)]:
        assert not answers
        applier.begin_turn()
        applier.apply([commands(2, 5, "c", "d", proposal_id=9)])
        assert (len(machine.applied), applier.applied_index, applier.is_within_entry) == expected
    assert answers == ["did c", "did d"]


@pytest.mark.plain
def test_damage_after_the_last_piece_that_the_state_machine_reads_is_found():
    def pieces():
        yield b"state"
        raise ValueError("the end of the file is missing")

    state_machine = Mock(load=lambda given: next(iter(given)))
    saved = Mock(header=pack_value([[], 0]), pieces=pieces)
    applier = Applier(state_machine, Mock(), Mock(), Mock(), lambda _: saved, Mock())
    with pytest.raises(ValueError, match="the end of the file"):
        applier.restore(Snapshot(5, 1, ConfState((1,))))
