"""Drives a `DurableStorage` over a `FakeDisk` without an event loop, as the simulator does."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Awaitable, Generator, Iterable, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock

from cluster.storage.durable import DurableStorage, OpenedStorage, StorageConfig, create_storage, open_storage
from cluster.storage.snapshot_files import Snapshotter
from cluster.storage.syncer import InlineSyncer
from cluster.storage.wal.repair import Metadata
from raft.messages import ConfState, Entry, HardState, Snapshot
from tests.support.disk import FakeDisk

WAL_DIR, SNAP_DIR = "/member/wal", "/member/snap"
METADATA = Metadata(0xC, 0xA)
VOTERS = ConfState((1, 2, 3))
CONFIG = StorageConfig(segment_bytes=8192, segments_kept=2, snapshots_kept=3, catch_up_entries=10)


class Pause(Awaitable[None]):
    def __await__(self) -> Generator[Any, None, None]:
        yield


def finish(awaitable: Awaitable[None]) -> int:
    """Runs the awaitable to its end. Returns how often it waited."""
    steps, waits = awaitable.__await__(), 0
    while True:
        try:
            next(steps)
        except StopIteration:
            return waits
        waits += 1


class DurableDriver:
    """The files of one member, which can be closed and opened again."""

    def __init__(self, conf_state: ConfState = VOTERS, config: StorageConfig = CONFIG) -> None:
        self.disk = FakeDisk()
        self.config = config
        self.pause = Mock(side_effect=Pause)
        self.opened: OpenedStorage
        create_storage(self.disk, WAL_DIR, SNAP_DIR, METADATA, Snapshot(0, 0, conf_state), b"first header", ())
        self.open()

    @property
    def storage(self) -> DurableStorage:
        return self.opened.storage

    @property
    def snapshotter(self) -> Snapshotter:
        return Snapshotter(self.disk, SNAP_DIR)

    def open(self) -> None:
        self.opened = open_storage(self.disk, WAL_DIR, SNAP_DIR, InlineSyncer(), self.pause, self.config)

    def reopen(self) -> None:
        self.storage.close()
        self.open()

    def power_cut(self, seed: int) -> None:
        self.disk = self.disk.power_cut(seed)
        self.open()

    def save(
        self,
        hard_state: HardState | None = None,
        entries: Sequence[Entry] = (),
        snapshot: Snapshot | None = None,
        must_sync: bool = True,
    ) -> int:
        if snapshot is not None:
            self.receive(snapshot)
        return finish(self.storage.save(hard_state, entries, snapshot, must_sync=must_sync))

    def receive(self, snapshot: Snapshot, pieces: Iterable[bytes] = (b"from the leader",)) -> None:
        sender = Snapshotter(FakeDisk(), SNAP_DIR)
        sender.write(snapshot, b"leader's header", pieces)
        file = self.snapshotter.begin(snapshot)
        with sender.open(snapshot) as source:
            file.write(source.read())
        file.commit()

    def create_snapshot(self, index: int, conf_state: ConfState = VOTERS) -> Snapshot:
        snapshot = Snapshot(index, self.storage.term(index), conf_state)
        finish(self.storage.mark(snapshot))
        self.snapshotter.write(snapshot, b"header", [b"state at %d" % index])
        self.storage.adopt(snapshot)
        self.storage.drop(self.storage.keep)
        return snapshot


def open_files(directory: Path) -> list[str]:
    """The files of a real directory that this process has open, once for each descriptor."""
    paths = []
    for link in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # closed since the listing
            paths.append(os.readlink(link))
    return [path for path in paths if Path(path).is_relative_to(directory)]
