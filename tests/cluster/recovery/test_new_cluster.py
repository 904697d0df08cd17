"""`--force-new-cluster`: the last member can continue alone, whatever its log contains."""

from __future__ import annotations

import asyncio

import pytest

from cluster.codec import pack_commands, pack_value, unpack_value, with_prefix
from cluster.members.cluster_version import ClusterVersion
from cluster.members.membership import Member, Membership
from cluster.recovery.new_cluster import force_new_cluster
from cluster.storage.durable import StorageConfig, create_storage, open_storage
from cluster.storage.syncer import InlineSyncer
from cluster.storage.wal.repair import Metadata
from raft import confchange
from raft.messages import ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Snapshot
from tests.cluster.node_harness import Ledger
from tests.cluster.storage.storage_harness import SNAP_DIR, WAL_DIR, Pause, finish
from tests.support.disk import FakeDisk

CONFIG = StorageConfig()
OWN = 2


def member(member_id: int) -> Member:
    return Member(member_id, f"m{member_id}", (f"http://m{member_id}:1",))


def command(index: int, value: str) -> Entry:
    return Entry(1, index, EntryType.NORMAL, with_prefix(5, pack_commands(index, [pack_value(value)])))


def change(index: int, kind: ConfChangeType, member_id: int) -> Entry:
    context = pack_value([index, member(member_id)])
    return Entry(1, index, EntryType.CONF_CHANGE, confchange.encode(ConfChange(kind, member_id, context)))


def begun(*entries: Entry, commit: int, is_learner: bool = False) -> FakeDisk:
    """The disk of member 2 of three, with these log entries."""
    disk = FakeDisk()
    membership = Membership(7, [member(1), member(OWN)._replace(is_learner=is_learner), member(3)])
    header = pack_value([membership.pack(), 0])
    first = Snapshot(1, 1, ConfState(membership.voters, (OWN,) if is_learner else ()))
    create_storage(disk, WAL_DIR, SNAP_DIR, Metadata(7, OWN), first, header, Ledger().dump())
    storage = open_storage(disk, WAL_DIR, SNAP_DIR, InlineSyncer(), Pause, CONFIG).storage
    finish(storage.save(HardState(1, 1, commit), entries, None, must_sync=True))
    storage.close()
    return disk


def force(disk: FakeDisk) -> tuple[Snapshot, Membership, list[str]]:
    files = open_storage(disk, WAL_DIR, SNAP_DIR, InlineSyncer(), Pause, CONFIG)
    asyncio.run(force_new_cluster(files, Ledger(), ClusterVersion()))
    opened = open_storage(disk, WAL_DIR, SNAP_DIR, InlineSyncer(), Pause, CONFIG)
    assert opened.storage.last_index == opened.snapshot.snapshot.index
    membership, ledger = Membership(7), Ledger()
    membership.load(unpack_value(opened.snapshot.header)[0])
    ledger.load(opened.snapshot.pieces())
    return opened.snapshot.snapshot, membership, ledger.commands


def test_the_member_keeps_its_log_and_the_others_are_removed() -> None:
    disk = begun(command(2, "committed"), command(3, "perhaps committed"), commit=2)
    snapshot, membership, commands = force(disk)
    assert snapshot == Snapshot(4, 2, ConfState((OWN,)))
    assert (membership.members, membership.removed) == ([member(OWN)], {1, 3})
    assert commands == ["committed", "perhaps committed"]
    assert force(disk)[0] == snapshot, "a second time changes nothing"


@pytest.mark.parametrize("commit", [1, 2, 3])
def test_a_pending_removal_of_the_member_is_ignored(commit: int) -> None:
    """Otherwise, the last copy of the data would stop at its next start."""
    disk = begun(command(2, "a"), change(3, ConfChangeType.REMOVE, OWN), command(4, "b"), commit=commit)
    snapshot, membership, commands = force(disk)
    assert snapshot.conf_state == ConfState((OWN,))
    assert (membership.members, membership.removed) == ([member(OWN)], {1, 3})
    assert commands == ["a", "b"]


def test_a_learner_becomes_the_voter_of_its_new_cluster() -> None:
    snapshot, membership, commands = force(begun(command(2, "a"), commit=2, is_learner=True))
    assert snapshot.conf_state.voters == membership.voters == (OWN,)
    assert commands == ["a"]


def test_the_member_keeps_its_new_peer_urls() -> None:
    moved = member(OWN)._replace(peer_urls=("http://moved:1",))
    update = confchange.encode(ConfChange(ConfChangeType.UPDATE, OWN, pack_value([2, moved])))
    _, membership, _ = force(begun(Entry(1, 2, EntryType.CONF_CHANGE, update), commit=2))
    assert membership.members == [moved]


def test_a_member_whose_log_removes_all_others_stays_as_it_is() -> None:
    disk = begun(change(2, ConfChangeType.REMOVE, 1), change(3, ConfChangeType.REMOVE, 3), commit=3)
    files = open_storage(disk, WAL_DIR, SNAP_DIR, InlineSyncer(), Pause, CONFIG)
    finish(force_new_cluster(files, Ledger(), ClusterVersion()))
    assert (files.storage.last_index, disk.open_handles) == (3, 0)


def test_a_command_is_never_mistaken_for_the_removal_of_the_member() -> None:
    """The time at the start of an entry can have any bytes."""
    payload = pack_commands(2, [pack_value("a")])
    _, _, commands = force(begun(Entry(1, 2, data=with_prefix(10**18, payload)), commit=2))
    assert commands == ["a"]
