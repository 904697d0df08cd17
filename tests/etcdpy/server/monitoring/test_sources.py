from __future__ import annotations

import runpy
import sys
import time
from itertools import count
from pathlib import Path
from types import FrameType

import pytest
import uvloop

from cluster.storage.disk import RealDisk
from cluster.storage.flusher import Flusher
from cluster.storage.syncer import WorkerThread
from cluster.storage.wal.repair import Metadata
from cluster.storage.wal.wal import WAL
from etcdpy.server.monitoring.sources import Sources

ROOT = Path(__file__).parents[4]


@pytest.mark.plain
def test_the_thread_that_syncs_the_log_calls_only_compiled_modules(tmp_path: Path) -> None:
    """A single interpreted function makes all writes a tenth slower (see `cluster.storage.flusher`)."""
    sources, called = Sources(), set()

    def record(frame: FrameType, event: str, argument: object) -> None:
        if event == "call":
            called.add(Path(frame.f_code.co_filename))

    def observe(seconds: float) -> None:
        sys.setprofile(record)  # for this thread, until it has reported the fsync
        sources.log_synced(0.001)

    async def flush() -> None:
        await syncer.flush(wal)

    wal, syncer = WAL.create(RealDisk(), str(tmp_path), Metadata(1, 1)), WorkerThread(flusher=Flusher(observe))
    uvloop.run(flush())
    syncer.close()
    wal.close()
    assert called
    assert called - {ROOT / file for file in runpy.run_path(str(ROOT / "setup.py"))["hot_files"](ROOT)} == set()


def test_the_pause_between_two_ticks_is_no_lag(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic", count(step=5).__next__)
        lag = Sources(tick_seconds=5).event_loop
    for _ in range(2):
        lag.check()
    assert lag.seconds == 0
