"""The sizes of a member's files."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from etcdpy.monitoring.disk_usage import CHECK_SECONDS, DiskUsage
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until


def test_the_sizes_follow_the_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.monitoring.disk_usage.CHECK_SECONDS", 0.001)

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
