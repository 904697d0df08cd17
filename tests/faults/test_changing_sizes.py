"""The manual's memory limit holds when values of another size take the place of deleted ones."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.client.v3 import Put
from etcdpy.server.quota import BASE_MEMORY_BYTES, MEMORY_PERCENT
from tests.support.changing_sizes import HISTORIES
from tests.support.cluster import Cluster

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

QUOTA = 600_000_000


def test_the_limit_holds_although_survivors_pin_the_memory_of_each_earlier_size():
    flags = [f"--quota-backend-bytes={QUOTA}", "--unsafe-no-fsync", "--max-txn-ops=1000"]
    with Cluster(1, flags=flags) as cluster, cluster.client_v3(timeout=120) as etcd:
        [member], number = cluster.members, 0
        for size in (200, 1000, 35_000, 1_300_000):
            value, at_once = b"v" * size, min(1_300_000 // size, 1000)
            while etcd.call("Maintenance.Status")["dbSize"] < 0.98 * QUOTA:
                numbers = range(number, number := number + at_once)
                etcd.transaction(then=[Put(f"/{'gone' if one % 30 else 'kept'}/{one:08}", value) for one in numbers])
            etcd.put("/last", "")
            etcd.delete_prefix("/gone/")
            etcd.delete("/last")  # a compaction keeps the tombstones of its revision
            etcd.call("KV.Compact", revision=etcd.get_prefix("/last").revision, physical=True)
            peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{member.pid}/status").read_text())[1]) << 10
            print(f"after values of {size} bytes: {peak:,}", re.findall("full garbage collection.*", member.log_text))
        assert peak < BASE_MEMORY_BYTES + QUOTA * MEMORY_PERCENT // 100


@pytest.mark.parametrize("history", HISTORIES)
def test_the_limit_holds_for_each_kind_of_entry(history):
    command = [sys.executable, "-m", "tests.support.changing_sizes", "20000000", history]
    assert 100 * float(subprocess.check_output(command, cwd=Path(__file__).parents[2])) < MEMORY_PERCENT
