"""The stores of v2 and v3 together: one log, and one snapshot."""

from __future__ import annotations

from typing import Any

import msgpack
import pytest

from cluster.members.cluster_version import Version
from cluster.state_machine import Position, UnknownCommand
from etcdpy.server.member.state_machine import SEVERAL, StateMachine, summarize
from etcdpy.server.revision_jump import FIXED_STEP
from etcdpy.server.snapshot_rows import SnapshotFormatError
from etcdpy.server.v2.commands import Set
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Alarm, LeaseGrant, LeaseRenew, LeaseTime, Put, Range, UserAdd
from etcdpy.server.v3.errors import RequestError

SECOND = 10**9
NOW = 1_700_000_000 * SECOND
V2 = Set("/a", "1", False, None, False)
V3 = (Put(b"a", b"1"), LeaseGrant(7, 60), Put(b"b", b"2", 7), UserAdd("ann", "hash"), Alarm(True, 1, 1))


def apply(machine: StateMachine, *commands: Any, now: int = NOW) -> list[Any]:
    """As the log gives them to a member."""
    packed = msgpack.packb(commands, unicode_errors="surrogateescape")
    return machine.apply(msgpack.unpackb(packed, unicode_errors="surrogateescape"), Position(1, 1, now))


def machine_with(*commands: Any) -> StateMachine:
    machine = StateMachine(Store())
    apply(machine, *commands)
    return machine


def saved(machine: StateMachine) -> bytes:
    return b"".join(machine.dump())


def loaded(data: bytes, piece: int = 7) -> StateMachine:
    machine = StateMachine(Store())
    machine.load(data[at : at + piece] for at in range(0, len(data), piece))
    return machine


def test_results_are_in_the_order_of_the_commands() -> None:
    results = apply(StateMachine(Store()), V2, Put(b"a"), V2, Put(b"a", lease=9), Put(b"b"), V2)
    assert [getattr(result, "action", None) for result in results] == ["set", None, "set", None, None, "set"]
    assert (results[1].revision, results[4].revision) == (2, 3)
    assert isinstance(results[3], RequestError)


def test_the_stores_do_not_see_each_other() -> None:
    machine = machine_with(V2, *V3)
    assert machine.v2.store.index == 1
    assert [record.key for record in machine.v3.store.range(Range(b"\0", b"\0")).records] == [b"a", b"b"]


def test_a_command_of_a_newer_program_stops_the_member() -> None:
    with pytest.raises(UnknownCommand):
        apply(StateMachine(Store()), (1, 2, 999))


def test_without_v3_the_snapshot_is_that_of_the_previous_release() -> None:
    machine = machine_with(V2)
    old = EtcdStateMachine(Store())
    old.load([saved(machine)])
    assert old.store.index == 1
    assert loaded(saved(machine)).v3.is_empty


@pytest.mark.parametrize("command", V3[:2] + V3[3:])
def test_every_use_of_v3_is_saved(command: Any) -> None:
    data = saved(machine_with(V2, command))
    assert data.startswith(SEVERAL)
    assert saved(loaded(data)) == data
    with pytest.raises(SnapshotFormatError):
        EtcdStateMachine(Store()).load([data])


def test_a_snapshot_replaces_the_state_of_both_stores() -> None:
    machine = machine_with(V2, *V3)
    machine.load([saved(machine_with(V2, V2))])
    assert (machine.v2.store.index, machine.v3.is_empty) == (2, True)


def test_damaged_snapshots_are_refused() -> None:
    data = saved(machine_with(V2, *V3))
    not_msgpack = data[:-5] + b"\xc1" + data[-4:]  # in the last value of the last part
    for damaged in (data[:-1], data[:-20], data + b"x", SEVERAL, not_msgpack):
        with pytest.raises(SnapshotFormatError):
            loaded(damaged)
        with pytest.raises(SnapshotFormatError):
            summarize([damaged])


def test_a_summary_counts_the_keys_of_both_stores() -> None:
    assert summarize([saved(machine_with(V2, *V3))]).keys == 3
    assert summarize([saved(machine_with(V2))]).keys == 1


def test_a_restored_backup_has_higher_revisions_and_the_time_that_leases_had_left() -> None:
    machine = machine_with(V2, *V3[:4])
    machine.begin_again(NOW + 20 * SECOND)
    machine = loaded(saved(machine))
    later = NOW + 1000 * SECOND
    [lease] = machine.v3.store.keys.leases
    apply(machine, LeaseRenew([8]), now=later)
    assert lease.remaining_seconds(later) == 40
    assert machine.v3.store.revision == 3 + FIXED_STEP
    assert apply(machine, Put(b"c"), now=later)[0].revision == 4 + FIXED_STEP


def test_a_change_of_the_members_uses_an_index_of_v2() -> None:
    machine = machine_with(V2)
    machine.membership_changed(Position(2, 1, NOW))
    assert machine.v2.store.index == 2


def test_a_restored_backup_raises_the_index_of_v2_and_the_revision_of_an_unused_v3() -> None:
    machine = machine_with(V2)
    machine.begin_again(NOW)
    assert machine.v2.store.index > FIXED_STEP
    assert apply(loaded(saved(machine)), Put(b"a"))[0].revision > FIXED_STEP


def test_a_summary_reads_a_snapshot_of_v2_to_its_end() -> None:
    """The file's checksum comes after the last piece."""
    whole = saved(machine_with(V2))
    pieces = iter([whole, b""])
    summarize(pieces)
    assert list(pieces) == []
    with pytest.raises(SnapshotFormatError):
        summarize([whole[: whole.rindex(b"events")]])


@pytest.mark.parametrize("command", [[], 7, {"a": 1}, ["/a", "text"]])
def test_a_command_of_an_unknown_form_is_an_unknown_command(command: Any) -> None:
    with pytest.raises(UnknownCommand):
        apply(machine_with(), command)


@pytest.mark.parametrize(("version", "deadline"), [(Version(0, 3), 60), (Version(0, 4), 70)])
def test_a_snapshot_keeps_whether_a_term_has_prolonged_a_lease_or_is_about_to(version, deadline):
    machine = machine_with(LeaseGrant(7, 60))
    for seconds in (10, 20):
        machine.term_began(version)
        pieces, machine = [saved(machine)], StateMachine(Store())
        machine.load(pieces)
        apply(machine, LeaseRenew([]), now=NOW + seconds * SECOND)
        assert machine.v3.store.keys.leases.get(7).deadline_ns == NOW + deadline * SECOND


def test_a_snapshot_keeps_the_time_that_has_counted_for_leases():
    machine = machine_with(LeaseGrant(7, 60))
    for begun, left in ((100, 60), (200, 50), (300, 40)):
        machine.term_began(Version(0, 5))
        pieces, machine = [saved(machine)], StateMachine(Store())
        machine.load(pieces)
        lease, now = machine.v3.store.keys.leases.get(7), NOW + begun * SECOND
        assert machine.v3.remaining_seconds(lease, now) == left
        apply(machine, LeaseRenew([]), now=now)
        assert lease.deadline_ns == now + left * SECOND
        apply(machine, LeaseTime(now + 10 * SECOND, 0), now=now + 11 * SECOND)
