"""Another program takes all free space on the disks of members. If a majority has room, it must go on."""

from __future__ import annotations

import random
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any, ClassVar, Final

from tests.jepsen.cluster import Cluster
from tests.jepsen.demands import demand_service
from tests.jepsen.fault import Fault, value_of
from tests.support import loop_disk
from tests.support.cluster import Member
from tests.support.loop_disk import filled

NOTICED: Final = "disk full"
"""In the member's log."""


class DiskFull(Fault):
    name: ClassVar[str] = "disk-full"
    needs_disks: ClassVar[bool] = True
    effect: ClassVar[str] = f'a member that logs "{NOTICED}"'
    promise: ClassVar[str] = "the other members go on"

    def __init__(self) -> None:
        super().__init__()
        self._victims: Sequence[Member] = ()
        self._notices_before = 0
        self._files = ExitStack()

    @staticmethod
    def why_impossible() -> str | None:
        return loop_disk.why_impossible()

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        await cluster.wait_for_all()
        self._victims = await cluster.draw_victims(draw)
        self._notices_before = self._notices()  # a member may notice it before `observe` begins
        for member in self._victims:
            self._files.enter_context(filled(cluster.disks[member.name]))
        return value_of(self._victims)

    async def observe(self, cluster: Cluster) -> None:
        self.had_effect |= await cluster.write_until(lambda: self._notices() > self._notices_before)
        with self.demanding():
            for member in cluster.members:
                if member not in self._victims:
                    await demand_service(member)

    async def stop(self, cluster: Cluster) -> None:
        self._files.close()

    def _notices(self) -> int:
        return sum(member.log_text.count(NOTICED) for member in self._victims)
