"""A restoration leaves a whole data directory, or none."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cluster.bootstrap import InitialCluster
from etcdpy.offline.restore import CannotRestore, restore

INITIAL = InitialCluster("m1", {"m1": ("http://127.0.0.1:1",)}, "token")


@pytest.fixture
def file(snapshot: bytes, tmp_path: Path) -> Path:
    (tmp_path / "backup.db").write_bytes(snapshot)
    return tmp_path / "backup.db"


def test_the_log_can_have_its_own_place(file: Path, tmp_path: Path) -> None:
    restore(file, INITIAL, tmp_path / "data", tmp_path / "log")
    assert sorted(os.listdir(tmp_path)) == ["backup.db", "data", "log"]
    assert {one.parent for one in tmp_path.rglob("*.wal") if one.is_file()} == {tmp_path / "log"}


def test_an_existing_log_is_kept(file: Path, tmp_path: Path) -> None:
    (tmp_path / "log").mkdir()
    with pytest.raises(CannotRestore, match="log already exists"):
        restore(file, INITIAL, tmp_path / "data", tmp_path / "log")


def test_the_files_of_a_killed_run_are_not_used(file: Path, tmp_path: Path) -> None:
    (tmp_path / "data.restoring").mkdir()
    (tmp_path / "data.restoring" / "left").touch()
    restore(file, INITIAL, tmp_path / "data")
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
