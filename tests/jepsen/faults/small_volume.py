"""The volumes of members have room for their state, but not for all that is written. They must go on."""

from __future__ import annotations

import os
import random
import shutil
from collections.abc import Sequence
from typing import Any, ClassVar, Final

from tests.jepsen.cluster import Cluster
from tests.jepsen.demands import demand, demand_service
from tests.jepsen.fault import Fault, value_of
from tests.support import loop_disk
from tests.support.cluster import Member

FREE_MEBIBYTES: Final = (32, 64)
FILLER: Final = "of-another"
MEBIBYTE_IN_THE_LOG: Final = {"failure": [{"request_put": {"key": "/volume", "value": "v" * (1 << 20)}}]}
"""This branch is not taken. So the store keeps its size without a compaction, which the workloads would not expect."""


class SmallVolume(Fault):
    name: ClassVar[str] = "small-volume"
    needs_disks: ClassVar[bool] = True
    effect: ClassVar[str] = "writes of twice the free space"
    promise: ClassVar[str] = "members go on"
    _victims: Sequence[Member] = ()
    _free = 0

    @staticmethod
    def why_impossible() -> str | None:
        return loop_disk.why_impossible()

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        await cluster.wait_for_all()
        self._victims = await cluster.draw_victims(draw)
        self._free = draw.randint(*FREE_MEBIBYTES)
        for member in self._victims:
            taken = shutil.disk_usage(member.data_dir).free - (self._free << 20)
            with (member.data_dir / FILLER).open("wb") as file:
                if taken > 0:
                    os.posix_fallocate(file.fileno(), 0, taken)
        return value_of(self._victims, free_mebibytes=self._free)

    async def observe(self, cluster: Cluster) -> None:
        with self.demanding():
            for _ in range(2 * self._free):
                await demand(self._victims[0], "kv/txn", MEBIBYTE_IN_THE_LOG)
            self.had_effect = True
            for member in self._victims:
                await demand_service(member)

    async def stop(self, cluster: Cluster) -> None:
        for member in self._victims:
            (member.data_dir / FILLER).unlink()
