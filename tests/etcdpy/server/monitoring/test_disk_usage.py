"""The sizes of a member's files."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpy.server.monitoring.disk_usage import CHECK_SECONDS, DiskUsage
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until


def test_the_sizes_follow_the_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.monitoring.disk_usage.CHECK_SECONDS", 0.001)

    async def scenario() -> None:
        usage = DiskUsage(str(tmp_path), str(tmp_path))
        watching = asyncio.create_task(usage.watch())
        await until(lambda: usage.free_bytes, "the first measurement")
        (tmp_path / "1.wal").write_bytes(bytes(7))
        await until(lambda: usage.log_bytes == 7, "another measurement")
        watching.cancel()

    asyncio.run(scenario())


def test_the_files_are_measured_with_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(asyncio, "to_thread", measure := AsyncMock(side_effect=[None] * 10))
    with pytest.raises(TimeoutError):
        in_simulated_time(asyncio.wait_for(DiskUsage("", "").watch(), 2.5 * CHECK_SECONDS))
    assert measure.call_count == 3


def test_a_file_that_is_deleted_during_a_measurement_does_not_hide_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("1.wal", "2.wal"):
        (tmp_path / name).write_bytes(bytes(7))
    entries = list(os.scandir(tmp_path))
    (tmp_path / "1.wal").unlink()
    usage = DiskUsage(str(tmp_path), str(tmp_path))
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", lambda directory: contextlib.nullcontext(entries))
        usage.measure()
    assert usage.log_bytes == 7


def test_a_folder_has_no_size(tmp_path: Path) -> None:
    (tmp_path / "lost+found").mkdir()
    usage = DiskUsage(str(tmp_path), str(tmp_path))
    usage.measure()
    assert usage.log_bytes == 0


def test_the_free_space_is_that_for_the_log_without_the_reserve_of_root(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (log := tmp_path / "wal").mkdir()
    disks = {str(log): SimpleNamespace(f_frsize=512, f_bsize=4096, f_bavail=3, f_bfree=5)}
    monkeypatch.setattr(os, "statvfs", disks.get)
    usage = DiskUsage(str(log), str(tmp_path))
    usage.measure()
    assert usage.free_bytes == 3 * 512
