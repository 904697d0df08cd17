from __future__ import annotations

import contextlib
import os
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from cluster.storage.data_dir import DataDir, DataDirInUse
from tests.cluster.storage.storage_harness import open_files

HOLDER = """
import sys
from cluster.storage.data_dir import DataDir
DataDir.open(sys.argv[1])
print("locked", flush=True)
sys.stdin.read()
"""


def mode(path: str | Path) -> int:
    return stat.S_IMODE(os.stat(path).st_mode)


def test_the_layout_is_the_same_as_in_etcd_and_private(tmp_path: Path) -> None:
    old = os.umask(0)
    try:
        directory = DataDir.open(str(tmp_path / "a" / "b"))
    finally:
        os.umask(old)
    assert directory.wal_dir == str(tmp_path / "a/b/member/wal")
    assert directory.snap_dir == str(tmp_path / "a/b/member/snap")
    for path in ("a/b", "a/b/member", "a/b/member/wal", "a/b/member/snap"):
        assert mode(tmp_path / path) == 0o700
    directory.close()


def test_the_log_can_have_a_separate_directory(tmp_path: Path) -> None:
    directory = DataDir.open(str(tmp_path / "data"), str(tmp_path / "log"))
    assert directory.wal_dir == str(tmp_path / "log")
    assert not (tmp_path / "data/member/wal").exists()
    with pytest.raises(DataDirInUse):
        DataDir.open(str(tmp_path / "other"), str(tmp_path / "log"))
    directory.close()
    DataDir.open(str(tmp_path / "other"), str(tmp_path / "log")).close()


def test_a_directory_that_others_can_read_becomes_private(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    data = tmp_path / "data"
    data.mkdir(mode=0o755)
    os.chmod(data, 0o755)
    DataDir.open(str(data)).close()
    assert mode(data) == 0o700
    assert "was accessible to other users" in caplog.text


def test_another_process_may_create_the_same_parents_at_the_same_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This happens when several members of a new cluster start on one machine."""
    make = os.mkdir

    def make_second(path: str, mode: int = 0o777) -> None:
        make(path, mode)
        make(path, mode)

    with monkeypatch.context() as patched:
        patched.setattr("cluster.storage.data_dir.os.mkdir", make_second)
        directory = DataDir.open(str(tmp_path / "data" / "m1"))
    assert mode(tmp_path / "data" / "m1") == 0o700
    directory.close()


def test_a_file_in_the_place_of_the_directory_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "data").write_text("")
    for path in (tmp_path / "data", tmp_path / "data" / "m1"):
        with pytest.raises(OSError, match="data"):
            DataDir.open(str(path))


@pytest.mark.parametrize("place", ["data", "data/member", "data/member/wal"])
def test_a_symbolic_link_gives_a_warning_and_its_target_becomes_private(
    tmp_path: Path, place: str, caplog: pytest.LogCaptureFixture
) -> None:
    target = tmp_path / "elsewhere"
    target.mkdir()
    os.chmod(target, 0o755)
    link = tmp_path / place
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(target)
    DataDir.open(str(tmp_path / "data")).close()
    assert f"directory {link} is a link to {target}" in caplog.text
    assert mode(target) == 0o700


def test_a_directory_of_another_user_gives_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: tmp_path.stat().st_uid + 1)
    DataDir.open(str(tmp_path)).close()
    assert f"directory {tmp_path} belongs to another user" in caplog.text


def test_a_data_directory_can_be_locked_only_once(tmp_path: Path) -> None:
    directory = DataDir.open(str(tmp_path))
    with pytest.raises(DataDirInUse, match="in use by another process"):
        DataDir.open(str(tmp_path))
    directory.close()
    DataDir.open(str(tmp_path)).close()


def test_the_lock_ends_with_its_process(tmp_path: Path) -> None:
    command = [sys.executable, "-c", HOLDER, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"locked\n"
        with pytest.raises(DataDirInUse):
            DataDir.open(str(tmp_path))
        holder.kill()
    DataDir.open(str(tmp_path)).close()


def test_a_directory_that_only_the_group_can_read_becomes_private_too(tmp_path: Path) -> None:
    tmp_path.chmod(0o750)
    DataDir.open(str(tmp_path)).close()
    assert mode(tmp_path) == 0o700


def test_new_directories_survive_a_power_cut(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: set[int] = set()
    monkeypatch.setattr(os, "fsync", lambda handle: synced.add(os.fstat(handle).st_ino))
    DataDir.open(str(tmp_path / "data")).close()
    assert synced >= {(tmp_path / parent).stat().st_ino for parent in ("", "data", "data/member")}


def test_closing_twice_closes_no_other_file(tmp_path: Path) -> None:
    first = DataDir.open(str(tmp_path))
    first.close()
    with contextlib.closing(DataDir.open(str(tmp_path))):
        first.close()
        with pytest.raises(DataDirInUse):
            DataDir.open(str(tmp_path))


def test_a_separate_directory_of_the_log_stays_locked_when_its_files_are_set_aside(tmp_path: Path) -> None:
    with contextlib.closing(DataDir.open(str(tmp_path / "data"), str(tmp_path / "log"))) as directory:
        directory.set_aside()
        with pytest.raises(DataDirInUse):
            DataDir.open(str(tmp_path / "other"), str(tmp_path / "log"))


def test_a_refused_start_leaves_no_file_open(tmp_path: Path) -> None:
    first = DataDir.open(str(tmp_path / "one"), str(tmp_path / "wal"))
    with pytest.raises(DataDirInUse):
        DataDir.open(str(tmp_path / "two"), str(tmp_path / "wal"))
    first.close()
    assert open_files(tmp_path) == []


@pytest.mark.parametrize("wal", [None, "wal"])
def test_files_that_are_set_aside_leave_empty_directories_and_never_replace_earlier_ones(
    tmp_path: Path, wal: str | None
) -> None:
    directory = DataDir.open(str(tmp_path / "data"), wal and str(tmp_path / wal))
    for name in ("first", "second"):
        Path(directory.wal_dir, "0.wal").write_text(name)
        Path(directory.snap_dir, "0.snap").write_text(name)
        places = directory.set_aside()
        assert [file.read_text() for place in places for file in Path(place).rglob("0.*")] == [name, name]
        assert not Path(directory.wal_dir, "0.wal").exists()
        assert os.listdir(directory.snap_dir) == []
    directory.close()


@pytest.mark.parametrize("wal", [None, "wal"])
def test_files_that_are_set_aside_stay_there_after_a_power_cut(
    tmp_path: Path, wal: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: dict[int, set[str]] = {}
    with contextlib.closing(DataDir.open(str(tmp_path / "data"), wal and str(tmp_path / wal))) as directory:
        Path(directory.wal_dir, "0.wal").touch()
        monkeypatch.setattr(
            os, "fsync", lambda handle: synced.update({os.fstat(handle).st_ino: set(os.listdir(handle))})
        )
        places = directory.set_aside()
    for changed in [directory.path, *([directory.wal_dir, places[1]] if wal else [])]:
        assert synced[os.stat(changed).st_ino] == set(os.listdir(changed))


def test_a_normal_start_gives_no_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    DataDir.open(str(tmp_path / "data")).close()
    assert caplog.messages == []


@pytest.mark.parametrize(("wal", "places"), [(None, 1), ("data/member-log", 2)])
def test_only_a_log_outside_the_members_directory_is_set_aside_separately(
    tmp_path: Path, wal: str | None, places: int
) -> None:
    with contextlib.closing(DataDir.open(str(tmp_path / "data"), wal and str(tmp_path / wal))) as directory:
        assert len(directory.set_aside()) == places


def test_a_file_in_the_place_of_the_directory_of_snapshots_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "member").mkdir()
    (tmp_path / "member/snap").touch()
    with pytest.raises(FileExistsError):
        DataDir.open(str(tmp_path))


def test_a_volume_whose_mode_only_root_can_change_is_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def not_the_owner(path: str, mode: int) -> None:
        raise PermissionError(1, "Operation not permitted", path)

    tmp_path.chmod(0o2775)
    monkeypatch.setattr(os, "chmod", not_the_owner)
    DataDir.open(str(tmp_path)).close()
    assert "only its owner can change that" in caplog.text
    assert "now 700" not in caplog.text
    assert mode(tmp_path / "member") & 0o777 == 0o700
