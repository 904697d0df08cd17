"""The start and the end of a member's process."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from cluster import Replica, open_storage
from etcdpy.command_versions import since
from tests.support import in_process
from tests.support.cluster import Cluster
from tests.support.waiting import until

SIGNAL_AT_THE_FIRST_PORT = """
import logging, runpy, signal

def stop(record):
    if record.msg == "listening for clients":
        signal.raise_signal(signal.SIGTERM)
    return True

logging.getLogger("etcdpy.server").addFilter(stop)
runpy.run_module("etcdpy", run_name="__main__")
"""


def test_a_member_with_an_open_port_stops_in_order() -> None:
    with Cluster(1, program=[sys.executable, "-c", SIGNAL_AT_THE_FIRST_PORT], start=False) as cluster:
        [member] = cluster.members
        member.start()
        assert member.wait() == 0, member.log_text


@pytest.mark.plain
def test_the_flags_reach_the_replica_and_its_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.Replica", replica := Mock(wraps=Replica))
    monkeypatch.setattr("etcdpy.server.open_storage", storage := Mock(wraps=open_storage))
    in_process.run(tmp_path, in_process.Cluster.settle, size=1, election_timeout_ms=500, max_wals=2, max_snapshots=3)
    config, files = replica.call_args.args[-1], storage.call_args.kwargs["config"]
    assert (config.tick_seconds, config.election_ticks, config.request_timeout_seconds) == (0.02, 25, 6.0)
    assert (config.strict_reconfig, config.since) == (True, since)
    assert (files.segments_kept, files.snapshots_kept) == (2, 3)


@pytest.mark.plain
def test_a_member_watches_itself_until_it_stops(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("etcdpy.server.GarbageCollection", garbage := Mock())

    async def scenario(cluster: in_process.Cluster) -> None:
        (member,) = cluster.members
        assert "does not verify their identity" in caplog.text
        await until(lambda: garbage.return_value.check.called, "a garbage collection")
        async with cluster.session.get(f"{member.url}/metrics", headers={"Connection": "close"}) as metrics:
            assert "\netcd_disk_wal_write_bytes_total 0.0" not in await metrics.text()
        await member.stop()
        await until(lambda: len(asyncio.all_tasks()) == 1, "the end of its tasks")
        await member.start()

    in_process.run(tmp_path, scenario, size=1, peer_auto_tls=True)
