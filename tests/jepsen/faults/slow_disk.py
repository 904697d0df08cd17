"""Fsyncs are slow or hang on the leader, a follower or all members. Half of these faults end in a crash.

Clients may not notice one slow disk, so the effect is observed at the fsync itself."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any, ClassVar, Final

from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import Fault, value_of
from tests.support import hanging_disk
from tests.support.cluster import Member
from tests.support.loop_disk import Cut

FSYNC_MS: Final = (80, 400, None, None)
"""None means that fsyncs hang."""
CRASH_AFTER_SECONDS: Final = (0.3, 2.5)


class SlowDisk(Fault):
    name: ClassVar[str] = "slow-disk"
    turns: ClassVar[int] = 2
    effect: ClassVar[str] = "an fsync that had to wait"

    def __init__(self) -> None:
        super().__init__()
        self._slow: Sequence[Member] = ()
        self._crashing: Sequence[Member] = ()
        self._crash_after = 0.0
        self._cut = Cut.JOURNAL_LOST
        self._delays = ExitStack()

    @staticmethod
    def why_impossible() -> str | None:
        return hanging_disk.why_impossible()

    def prepare(self, cluster: Cluster) -> None:
        hanging_disk.prepare(cluster)
        cluster.at_end(self._delays.close)

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        """Some crashes also hit the members with fast disks, so that no copy of a write survives in memory."""
        leader = await cluster.leader_or_any(draw)
        follower = draw.choice([member for member in cluster.members if member is not leader])
        self._slow = draw.choice(([leader], [leader], [follower], cluster.members))
        self._crashing = draw.choice(((), (), self._slow, cluster.members))
        self._crash_after, self._cut = draw.uniform(*CRASH_AFTER_SECONDS), draw.choice(list(Cut))
        milliseconds = draw.choice(FSYNC_MS)
        for member in self._slow:
            self._delays.enter_context(hanging_disk.hanging(cluster, member, milliseconds))
        fields = {"slow": [member.name for member in self._slow], "fsync_ms": milliseconds}
        if self._crashing:
            return value_of(self._crashing, has_pids=True, crash="power-cut" if cluster.disks else "kill", **fields)
        return value_of(self._slow, **fields)

    async def observe(self, cluster: Cluster) -> None:
        """The crash happens here, because the checks expect processes to exit before the fault's recorded end."""
        if not self.had_effect:
            self.had_effect = await cluster.write_until(
                lambda: any(hanging_disk.has_waited(cluster, member) for member in self._slow)
            )
        if not self._crashing:
            return
        await asyncio.sleep(self._crash_after)
        for member in self._crashing:
            member.kill()
        if cluster.disks:
            for member in self._crashing:
                await asyncio.to_thread(cluster.disks[member.name].cut, self._cut)

    async def stop(self, cluster: Cluster) -> None:
        self._delays.close()
        for member in self._crashing:
            if cluster.disks:
                await cluster.reboot(member)
            else:
                member.start()
