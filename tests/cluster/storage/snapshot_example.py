"""A small snapshot on a disk in memory."""

from __future__ import annotations

from cluster.storage.snapshot_files import SnapshotName, Snapshotter
from raft.messages import ConfState, Snapshot
from tests.support.disk import FakeDisk

DIR = "/snap"
SNAPSHOT = Snapshot(20, 3, ConfState((1, 2, 3), (4,)))
PIECES = [b"first piece", b"", bytes(700), bytes(range(256))]


def at(index: int, term: int = 3) -> Snapshot:
    return Snapshot(index, term, SNAPSHOT.conf_state)


def written(snapshot: Snapshot = SNAPSHOT) -> tuple[FakeDisk, Snapshotter]:
    disk = FakeDisk()
    snapshotter = Snapshotter(disk, DIR)
    snapshotter.write(snapshot, b"header", PIECES)
    return disk, snapshotter


def path_of(snapshot: Snapshot) -> str:
    return f"{DIR}/{SnapshotName.of(snapshot)}"
