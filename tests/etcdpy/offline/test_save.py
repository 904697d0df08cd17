"""A saved snapshot is complete, or there is no new file."""

from __future__ import annotations

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from etcdpy.offline.save import CannotSave, save
from tests.support.canned import Reply, canned
from tests.support.passwords import basic


@pytest.fixture(params=["without a name", "with a temporary name"])
def file(tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An older snapshot, on both kinds of file systems."""
    if request.param == "with a temporary name":
        monkeypatch.setattr(os, "O_TMPFILE", os.O_DIRECTORY)  # as in old kernels
    (tmp_path / "backup.db").write_text("older")
    return tmp_path / "backup.db"


def test_the_members_are_asked_until_one_sends_a_whole_snapshot(snapshot: bytes, file: Path) -> None:
    progress = Mock()
    with canned(Reply(status=503), Reply(snapshot[:-1]), Reply(snapshot)) as member:
        status = save([member.url] * 4, None, ("root", "secret"), file, progress)
    assert [one.headers["Authorization"] for one in member.received] == [basic("root", "secret")] * 3
    assert (file.read_bytes(), status.bytes) == (snapshot, len(snapshot))
    assert (list(file.parent.iterdir()), file.stat().st_mode & 0o777) == ([file], 0o600)
    progress.assert_called_with(member.url, len(snapshot))


@pytest.mark.parametrize("status", [401, 403])
def test_after_a_refusal_no_other_member_is_asked(snapshot: bytes, file: Path, status: int) -> None:
    with canned(Reply({"message": "no\nmore"}, status), Reply(snapshot)) as member, pytest.raises(CannotSave) as failed:
        save([member.url] * 2, None, None, file, Mock())
    assert str(failed.value) == f"{member.url}: no (status {status})"
    assert (list(file.parent.iterdir()), file.read_text()) == ([file], "older")


def test_the_file_is_synced_before_it_gets_its_name_and_the_directory_afterwards(
    snapshot: bytes, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced = []
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append((os.fstat(handle).st_ino, file.read_bytes())))
    with canned(Reply(snapshot)) as member:
        save([member.url], None, None, file, Mock())
    assert synced == [(file.stat().st_ino, b"older"), (file.parent.stat().st_ino, snapshot)]
