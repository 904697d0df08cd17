from __future__ import annotations

import os
from pathlib import Path

import pytest

from cluster.storage.disk import SHRINK_BYTES, Disk, RealDisk, opened, replace_file, shrink
from tests.cluster.storage.storage_harness import open_files
from tests.support.disk import FakeDisk


def test_all_operations_of_a_file(tmp_path: Path) -> None:
    disk: Disk = RealDisk()
    path, other = str(tmp_path / "a"), str(tmp_path / "b")
    handle = disk.create(path)
    disk.pwrite(handle, b"hello", 3)
    disk.fdatasync(handle)
    assert disk.size(handle) == 8
    assert disk.pread(handle, 100, 0) == b"\0\0\0hello"
    disk.truncate(handle, 4)
    assert disk.pread(handle, 100, 3) == b"h"
    assert disk.pread(handle, 100, 9) == b""
    disk.close(handle)
    assert os.stat(path).st_mode & 0o777 == 0o600
    disk.rename(path, other)
    disk.fsync_dir(str(tmp_path))
    assert (disk.exists(path), disk.exists(other), disk.listdir(str(tmp_path))) == (False, True, ["b"])
    with opened(disk, other) as again:
        assert disk.pread(again, 4, 0) == b"\0\0\0h"
    disk.unlink(other)
    with pytest.raises(FileNotFoundError):
        disk.open(other)


def test_short_writes_and_reads_are_completed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pwrite, pread = os.pwrite, os.pread
    monkeypatch.setattr(os, "pwrite", lambda fd, data, offset: pwrite(fd, data[:7], offset))
    monkeypatch.setattr(os, "pread", lambda fd, size, offset: pread(fd, min(size, 5), offset))
    disk = RealDisk()
    handle = disk.create(str(tmp_path / "a"))
    disk.pwrite(handle, bytes(range(100)), 2)
    assert disk.pread(handle, 200, 2) == bytes(range(100))
    disk.close(handle)


def test_a_large_file_is_deleted_in_small_steps(tmp_path: Path) -> None:
    file = tmp_path / "a"
    file.write_bytes(bytes(2 * SHRINK_BYTES + 1))
    assert shrink(RealDisk(), str(file))
    assert file.stat().st_size == SHRINK_BYTES + 1
    assert shrink(RealDisk(), str(file))
    assert not shrink(RealDisk(), str(file))
    assert not file.exists()


def test_a_copy_with_another_name_keeps_its_content(tmp_path: Path) -> None:
    file, backup = tmp_path / "a", tmp_path / "backup"
    file.write_bytes(bytes(2 * SHRINK_BYTES))
    backup.hardlink_to(file)
    assert not shrink(RealDisk(), str(file))
    assert (file.exists(), backup.stat().st_size) == (False, 2 * SHRINK_BYTES)


def test_creating_a_file_empties_an_existing_one(tmp_path: Path) -> None:
    disk, file = RealDisk(), tmp_path / "a"
    file.write_bytes(b"from before a crash")
    disk.close(disk.create(str(file)))
    assert file.read_bytes() == b""


def test_a_sync_reaches_the_operating_system_and_leaves_nothing_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[str] = []
    for call in ("fdatasync", "fsync"):
        monkeypatch.setattr(os, call, lambda handle: synced.append(os.readlink(f"/proc/self/fd/{handle}")))
    replace_file(RealDisk(), str(tmp_path / "a"), b"content")
    assert synced == [str(tmp_path / "a.tmp"), str(tmp_path)]
    assert open_files(tmp_path) == []


def test_a_file_that_is_overwritten_does_not_block_a_later_reader(tmp_path: Path) -> None:
    disk, file = RealDisk(), tmp_path / "a"
    file.touch()
    handle = disk.reuse(str(file))
    os.close(os.open(file, os.O_RDONLY | os.O_NONBLOCK))
    disk.close(handle)


def test_names_are_listed_in_order(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The files of the log are read in this order."""
    with monkeypatch.context() as patched:
        patched.setattr(os, "listdir", lambda path: ["b", "c", "a"])
        assert RealDisk().listdir(str(tmp_path)) == ["a", "b", "c"]


def test_each_step_of_a_deletion_reaches_the_disk_on_its_own() -> None:
    """Otherwise, the next fsync of the log would wait for all steps."""
    disk = FakeDisk()
    disk.put("/old", bytes(SHRINK_BYTES + 1))
    assert shrink(disk, "/old")
    assert disk.is_durable("/old")
