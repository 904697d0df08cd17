"""The disk metrics of the log count every byte and every fsync of every segment."""

from __future__ import annotations

import os
from pathlib import Path
from time import perf_counter
from unittest.mock import Mock

import pytest

from cluster.storage.measured_disk import MeasuredDisk
from cluster.storage.wal.repair import Metadata
from cluster.storage.wal.wal import WAL
from raft.messages import Entry, HardState
from tests.cluster.storage.wal.wal_harness import save


def test_segments_after_the_first_are_measured_too(tmp_path: Path) -> None:
    fsyncs: list[float] = []
    disk = MeasuredDisk(fsyncs.append)
    (tmp_path / "wal").mkdir()
    log = WAL.create(disk, str(tmp_path / "wal"), Metadata(1, 2), next_index=1, segment_bytes=4096)
    for index in range(1, 40):
        synced = len(fsyncs)
        save(log, HardState(1, 1, index - 1), [Entry(1, index, 0, b"x" * 600)])
        assert len(fsyncs) > synced
    log.close()
    assert len(list((tmp_path / "wal").iterdir())) > 3


def test_snapshots_are_measured_apart_from_the_log(tmp_path: Path) -> None:
    """Also if a snapshot overwrites the file of an old one."""
    log: list[float] = []
    snapshots: list[float] = []
    disk = MeasuredDisk(log.append, snapshots.append)
    path = str(tmp_path / "1.snap.7.0.tmp")
    for opening in (disk.create, disk.reuse):
        handle = opening(path)
        disk.fdatasync(handle)
        disk.close(handle)
    assert (len(log), len(snapshots)) == (0, 2)


def test_a_file_that_gets_the_descriptor_of_a_closed_segment_is_not_measured(tmp_path: Path) -> None:
    fsyncs: list[float] = []
    disk = MeasuredDisk(fsyncs.append)
    segment = disk.create(str(tmp_path / "1.wal"))
    disk.close(segment)
    snapshot = disk.create(str(tmp_path / "1.snap"))
    assert snapshot == segment, "the system gives the lowest free number"
    disk.pwrite(snapshot, b"state", 0)
    disk.fdatasync(snapshot)
    disk.close(snapshot)
    assert fsyncs == []


def test_an_old_segment_that_gets_the_descriptor_of_a_closed_one_is_not_measured(tmp_path: Path) -> None:
    """It is only shortened, so no write waits for its fsync."""
    fsyncs: list[float] = []
    disk, path = MeasuredDisk(fsyncs.append), str(tmp_path / "1.wal")
    disk.close(disk.create(path))
    old = disk.reuse(path)
    disk.fdatasync(old)
    disk.close(old)
    assert fsyncs == []


@pytest.mark.parametrize("fsync", [True, False])
def test_directories_are_synced_unless_fsync_is_off(
    tmp_path: Path, fsync: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "fsync", synced := Mock(return_value=None))
    MeasuredDisk(lambda seconds: None, fsync=fsync).fsync_dir(str(tmp_path))
    assert synced.called is fsync


@pytest.mark.parametrize("fsync", [True, False])
def test_files_are_synced_unless_fsync_is_off(fsync: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fdatasync", synced := Mock(return_value=None))
    MeasuredDisk(lambda seconds: None, fsync=fsync).fdatasync(9)
    assert synced.called is fsync


def test_a_file_that_gets_the_descriptor_of_a_closed_snapshot_is_not_measured(tmp_path: Path) -> None:
    fsyncs: list[float] = []
    disk = MeasuredDisk(fsyncs.append, fsyncs.append)
    disk.close(disk.create(str(tmp_path / "1.snap")))
    clock = disk.create(str(tmp_path / "clock"))
    disk.fdatasync(clock)
    disk.close(clock)
    assert fsyncs == []


def test_only_the_duration_of_the_fsync_is_measured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fdatasync", lambda handle: None)
    fsyncs: list[float] = []
    disk, begun = MeasuredDisk(fsyncs.append), perf_counter()
    handle = disk.create(str(tmp_path / "1.wal"))
    disk.fdatasync(handle)
    disk.close(handle)
    assert 0 <= fsyncs[0] <= perf_counter() - begun


def test_a_snapshot_is_measured_once_and_only_if_it_gets_its_name(tmp_path: Path) -> None:
    saves: list[float] = []
    disk = MeasuredDisk(lambda seconds: None, observe_save=saves.append)
    given_up, whole, log = (str(tmp_path / name) for name in ("1.snap.tmp", "2.snap.tmp", "1.wal.tmp"))
    for path in (given_up, whole, log):
        disk.close(disk.create(path))
    disk.unlink(given_up)
    disk.rename(log, str(tmp_path / "1.wal"))
    assert saves == []
    disk.rename(whole, str(tmp_path / "2.snap"))
    disk.rename(str(tmp_path / "2.snap"), str(tmp_path / "2.snap.broken"))
    assert len(saves) == 1
