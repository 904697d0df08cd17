"""Reading a saved snapshot."""

from __future__ import annotations

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from etcdpy.offline.snapshot_file import load_for_new_cluster, read_status


def test_a_file_on_a_read_only_disk_can_be_read(
    snapshot: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "backup.db"
    file.write_bytes(snapshot)
    monkeypatch.setattr(os, "open", opened := Mock(wraps=os.open))
    assert read_status(file).bytes == len(snapshot)
    assert b"a value" in b"".join(load_for_new_cluster(file).dump())
    assert {call.args[1] & os.O_ACCMODE for call in opened.call_args_list} == {os.O_RDONLY}
