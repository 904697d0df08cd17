"""Deletes a member's data, and starts it with its old flags. It must refuse to take part. Then it is replaced."""

from __future__ import annotations

import asyncio
import random
from typing import Any, ClassVar

from cluster.storage.directory_file import read_directory
from cluster.storage.disk import RealDisk
from tests.jepsen.cluster import Cluster, ends
from tests.jepsen.fault import value_of
from tests.jepsen.faults.member import JOINS, Membership, delete_data, remove


class WipedDisk(Membership):
    name: ClassVar[str] = "wiped-disk"
    effect: ClassVar[str] = "a wiped member that found that it has lost its data, and ended"

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        """Half of the time, the leader is killed, too. Then only a follower can stop the member."""
        await cluster.wait_for_all()  # two members without data would be too many
        leader = await cluster.leader_or_any(draw)
        self._removed = wiped = draw.choice(cluster.members)
        self._killed = list(dict.fromkeys([wiped, leader] if draw.random() < 0.5 else [wiped]))
        value = value_of(self._killed, has_pids=True)
        for member in self._killed:
            member.kill()
        await asyncio.to_thread(delete_data, wiped)
        if JOINS in wiped.command and draw.random() < 0.5:
            wiped.command.remove(JOINS)
        wiped.start()
        return value

    async def observe(self, cluster: Cluster) -> None:
        """Its log may be blocked meanwhile."""
        wiped = self._removed
        if await ends(wiped) and wiped.exit_status == 1:
            stored = read_directory(RealDisk(), str(wiped.data_dir / "member" / "identity"))
            self.had_effect |= stored.loss is not None or "member rebuild" in wiped.log_text.splitlines()[-1]

    async def stop(self, cluster: Cluster) -> None:
        for member in self._killed[1:]:
            member.start()
        await asyncio.to_thread(remove, cluster, self._removed)
        await super().stop(cluster)
