"""A restoration leaves a whole data directory, or none."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cluster.start.bootstrap import InitialCluster
from cluster.storage.data_dir import DataDir
from etcdpy.recovery.restore import CannotRestore, restore

INITIAL = InitialCluster("m1", {"m1": ("http://127.0.0.1:1",)}, "token")


@pytest.fixture
def file(snapshot: bytes, tmp_path: Path) -> Path:
    (tmp_path / "backup.db").write_bytes(snapshot)
    return tmp_path / "backup.db"


def test_the_log_can_have_its_own_place(file: Path, tmp_path: Path) -> None:
    restore(file, INITIAL, tmp_path / "m1.etcd", tmp_path / "m1.log")
    assert sorted(os.listdir(tmp_path)) == ["backup.db", "m1.etcd", "m1.log"]
    assert {one.parent for one in tmp_path.rglob("*.wal") if one.is_file()} == {tmp_path / "m1.log"}


def test_the_log_can_be_anywhere_in_the_data_directory(
    file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    restore(file, INITIAL, Path("data"), Path("data/logs/m1"))
    assert {one.parent for one in tmp_path.rglob("0*.wal")} == {tmp_path / "data/logs/m1"}
    DataDir.open("data").close()  # it is not locked


def test_an_existing_log_is_kept_also_while_its_disk_is_missing(file: Path, tmp_path: Path) -> None:
    (tmp_path / "log").symlink_to("unmounted")
    with pytest.raises(CannotRestore, match="log already exists"):
        restore(file, INITIAL, tmp_path / "data", tmp_path / "log")


def test_the_files_of_a_killed_run_are_not_used(file: Path, tmp_path: Path) -> None:
    for name in ("data.restoring", "log.restoring"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "left").touch()
    restore(file, INITIAL, tmp_path / "data", tmp_path / "log")
    assert list(tmp_path.rglob("left")) == []


def test_an_interruption_after_the_log_has_its_name_leaves_nothing(
    file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def rename(old: Path, new: Path) -> None:
        if new.name == "data":
            assert (tmp_path / "log").exists(), "the data directory comes last"
            raise KeyboardInterrupt
        os.rename(old, new)

    monkeypatch.setattr(Path, "rename", rename)
    with pytest.raises(KeyboardInterrupt):
        restore(file, INITIAL, tmp_path / "data", tmp_path / "log")
    assert list(tmp_path.iterdir()) == [file]


def test_a_failure_removes_only_the_empty_parents_that_it_has_made(
    file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def rename(old: Path, new: Path) -> None:
        (tmp_path / "new" / "of another process").touch()
        raise OSError("broken")

    (tmp_path / "old").mkdir()
    monkeypatch.setattr(Path, "rename", rename)
    with pytest.raises(OSError, match="broken"):
        restore(file, INITIAL, tmp_path / "old/a/b/data", tmp_path / "new/log")
    assert sorted(one.name for one in tmp_path.rglob("*")) == ["backup.db", "new", "of another process", "old"]


def test_the_names_of_both_directories_are_on_disk(file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    data, synced = tmp_path / "data", []
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append((os.fstat(handle).st_ino, data.exists())))
    restore(file, INITIAL, data, tmp_path / "disk" / "log")
    assert synced[-2:] == [((tmp_path / "disk").stat().st_ino, False), (tmp_path.stat().st_ino, True)]


@pytest.mark.parametrize("log", [None, "data/logs/m1"])
def test_an_empty_data_directory_is_filled_but_not_replaced(file: Path, tmp_path: Path, log: str | None) -> None:
    data = tmp_path / "data"
    (data / ".restoring" / "left").mkdir(parents=True)
    mount_point = data.stat().st_ino
    restore(file, INITIAL, data, tmp_path / log if log else None)
    assert (data.stat().st_ino, sorted(os.listdir(data))) == (mount_point, ["logs", "member"] if log else ["member"])
    assert {one.parent for one in tmp_path.rglob("0*.wal")} == {tmp_path / (log or "data/member/wal")}
    with pytest.raises(CannotRestore, match="already exists"):
        restore(file, INITIAL, data)


def test_the_revision_of_our_own_backup_rises_by_at_least_the_bump(file: Path, tmp_path: Path) -> None:
    small, large = (restore(file, INITIAL, tmp_path / str(bump), bump_revision=bump) for bump in (5, 10**12))
    assert (small, large) == (1 + 10**9, 1 + 10**12)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
@pytest.mark.parametrize("data_dir", [".", "data", "new/parent/data"])
def test_what_root_restores_belongs_to_the_owner_of_the_folder(file: Path, tmp_path: Path, data_dir: str) -> None:
    (home := tmp_path / "home").mkdir()
    os.chown(home, 4321, 8765)
    restore(file, INITIAL, home / data_dir, tmp_path / "log")
    made = [*home.rglob("*"), tmp_path / "log", *(tmp_path / "log").iterdir()]
    assert {(one.stat().st_uid, one.stat().st_gid) for one in made} == {(4321, 8765)}
    assert tmp_path.stat().st_uid == 0
