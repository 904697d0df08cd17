"""Members pass what a year brings, without waiting for it, and nothing of theirs keeps growing.

`DAYS=365` gives the whole year, in about five minutes. The default finds each table that gains an entry a day.
"""

from __future__ import annotations

import asyncio
import gc
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.faults.aging.census import growing, reachable
from tests.faults.aging.days import CHECKPOINTS_A_DAY, DAY_NS, TERMS_A_DAY, Days, text
from tests.support.https_cluster import run_prepared

DAYS = int(os.environ.get("DAYS", "12"))
SAMPLE_DAYS = max(DAYS // 36, 1)
WARM_UP_DAYS = 3
"""Then each member has served each kind of request."""

SMALL_LIMITS = {
    "cluster.members.term_starts.KEPT": 4,
    "etcdpy.server.http.direct.MAX_REMEMBERED": 2,
    "etcdpy.server.login.rate_limit.MAX_BUCKETS": 2,
    "etcdpy.server.login.verifier.MAX_REMEMBERED": 2,
    "etcdpy.server.monitoring.expiry.CHECK_SECONDS": 0.3,
    "etcdpy.server.v3.store.history._BLOCK": 4,
    "etcdpy.server.v3.upkeep.COMPACTION_TICKS": 3,
    "etcdpy.server.v3.upkeep.MAX_NOTES": 2,
}
"""These caches are full, and this work is done, on the first days."""

REMOVED_IDS = {"Membership.removed", "Transport._removed"}
"""As in etcd, a cluster remembers the id of each removed member, so that it can never come back."""

LAZY_QUEUES = {"Share._jobs", "_Jobs._of_socket", "_Jobs._others"}
"""A client gets up to three queues when it first has to wait for the CPU, which depends on the machine's load.
A leaked client would still show in the other fields of `Share`."""

POOL_THREADS = 8


async def start_all_threads():
    """The loop's pool gains a thread whenever all others happen to be busy, up to its limit. That looks like growth."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(POOL_THREADS))
    barrier = threading.Barrier(POOL_THREADS)
    await asyncio.gather(*(asyncio.to_thread(barrier.wait) for _ in range(POOL_THREADS)))


def end_handshake_timers():
    """A member that is removed cancels dials. If one is in its TLS handshake, uvloop keeps it until the handshake's
    timeout. That is a real minute, in which many days pass here."""
    for timers in gc.get_referents(asyncio.get_running_loop()):
        for one in [*timers] if isinstance(timers, set) else ():
            if type(one).__name__ == "TimerHandle" and "_start_handshake" in repr(one):
                one.cancel()


async def sample(days):
    end_handshake_timers()
    counts = reachable(*(member.server for member in days.members), asyncio.get_running_loop())
    counts["descriptors"] = len(os.listdir("/proc/self/fd"))
    counts["threads"] = len(os.listdir("/proc/self/task"))
    counts["tasks"] = len(asyncio.all_tasks())
    for member in days.members:
        counts["lines of /metrics"] += (await days.metrics(member)).count("\n")
        for folder, _, files in os.walk(member.member_dir):
            counts[f"files in {os.path.basename(folder)}"] += len(files)
        counts["bytes of identity files"] += (member.member_dir / "identity").stat().st_size >> 4
    return counts


@pytest.mark.plain
@pytest.mark.timeout(120 + 20 * DAYS)
def test_nothing_grows_and_the_members_still_work_and_restart(tmp_path, monkeypatch, caplog):
    async def scenario(cluster):
        await start_all_threads()
        await days.begin(cluster)
        for day in range(DAYS):
            is_sampled = day >= WARM_UP_DAYS and day % SAMPLE_DAYS == 0
            if is_sampled:
                await days.add_and_remove_a_member()
            await days.pass_one()
            if is_sampled:
                samples.append(await sample(days))
            assert [line.getMessage() for line in caplog.records if line.exc_info] == []
            caplog.clear()
        node = cluster.leader.server.node
        assert node.term > DAYS * TERMS_A_DAY
        assert abs(node.now_ns() - time.time_ns() - DAYS * DAY_NS) < DAY_NS / 24
        assert all(member.server.replica.checkpoints.made >= DAYS * CHECKPOINTS_A_DAY for member in days.members)
        await cluster.stop()
        await cluster.start()
        for member in days.members:
            found = await days.v3(member, "kv/range", {"key": text("/day")}, await days.log_in(member))
            assert found["kvs"][0]["value"] == text(str(DAYS))
        await days.pass_one()

    days, samples = Days(tmp_path), []
    for name, limit in SMALL_LIMITS.items():
        monkeypatch.setattr(name, limit)
    for module in ("cluster.start.assembly", "etcdpy.server.member.server"):
        monkeypatch.setattr(f"{module}.real_runtime", days.runtime)
    run_prepared(tmp_path, days.prepare, scenario)
    grown = growing(samples)
    assert grown.keys() - LAZY_QUEUES == REMOVED_IDS, "\n".join(map(str, grown.items()))
