"""`--unsafe-no-fsync`, against a member without it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.in_process import Cluster, run

COUNT = "etcd_disk_wal_fsync_duration_seconds_count "


@pytest.mark.parametrize("unsafe", [False, True])
def test_a_member_syncs_its_log_unless_it_is_told_not_to(tmp_path: Path, unsafe: bool) -> None:
    async def scenario(cluster: Cluster) -> None:
        member = cluster.members[0]
        for number in range(5):
            assert (await member.put("/a", value=str(number))).status in (200, 201)
        metrics = (await member.request("GET", "/metrics")).body.decode().splitlines()
        (fsyncs,) = (float(line.removeprefix(COUNT)) for line in metrics if line.startswith(COUNT))
        assert (fsyncs == 0) is unsafe
        await member.stop()
        await member.start()
        await cluster.settle()
        assert (await member.get("/a")).node["value"] == "4", "a stop in order loses nothing"

    run(tmp_path, scenario, size=1, unsafe_no_fsync=unsafe)
