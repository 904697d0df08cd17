"""The disks of members fail: each write and each fsync gives EIO. The members must end by themselves."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from typing import Any, ClassVar

from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import Fault, value_of
from tests.support import loop_disk
from tests.support.cluster import Member
from tests.support.loop_disk import Cut


class IoError(Fault):
    name: ClassVar[str] = "io-error"
    needs_disks: ClassVar[bool] = True
    effect: ClassVar[str] = "a member that ended because of the error"
    _victims: Sequence[Member] = ()

    @staticmethod
    def why_impossible() -> str | None:
        return loop_disk.why_impossible()

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._victims = await cluster.draw_victims(draw)
        disks = [cluster.disks[member.name] for member in self._victims]
        await asyncio.gather(*(asyncio.to_thread(disk.cut, Cut.JOURNAL_FLUSHED) for disk in disks))
        return value_of(self._victims, has_pids=True)

    async def observe(self, cluster: Cluster) -> None:
        """One member is enough. After a majority has ended, the others have nothing to write, and notice nothing."""
        self.had_effect |= await cluster.write_until(lambda: not all(member.is_running for member in self._victims))

    async def stop(self, cluster: Cluster) -> None:
        for member in self._victims:
            await cluster.reboot(member)
