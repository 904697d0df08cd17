"""Deletes a member's data, and starts it with `--auto-rejoin`. It must vote again without an operator."""

from __future__ import annotations

import asyncio
import random
from typing import Any, ClassVar

from tests.jepsen.cluster import Cluster
from tests.jepsen.demands import Unmet
from tests.jepsen.fault import Fault, value_of
from tests.jepsen.faults.member import delete_data
from tests.support.cluster import wait_until_joined

FLAG = "--auto-rejoin"


class AutoRejoin(Fault):
    name: ClassVar[str] = "auto-rejoin"
    effect: ClassVar[str] = "a wiped member that replaced itself"
    promise: ClassVar[str] = "the member votes again"

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        """Half of the time, the leader is killed, too."""
        await cluster.wait_for_all()  # two members without data would be too many
        leader = await cluster.leader_or_any(draw)
        wiped = draw.choice(cluster.members)
        self._killed = list(dict.fromkeys([wiped, leader] if draw.random() < 0.5 else [wiped]))
        value = value_of(self._killed, has_pids=True)
        for member in self._killed:
            member.kill()
        await asyncio.to_thread(delete_data, wiped)
        wiped.command.append(FLAG)
        wiped.start()
        wiped.command.remove(FLAG)  # the other faults expect a member that exits after data loss
        return value

    async def observe(self, cluster: Cluster) -> None:
        """The member restarts without the flag at the end, and must exit before the fault's recorded stop."""
        wiped, *others = self._killed
        for member in others:
            member.start()
        with self.demanding():
            try:
                await asyncio.to_thread(wait_until_joined, wiped)
            except (RuntimeError, TimeoutError) as error:
                raise Unmet(f"{wiped.name} did not rejoin: {error}") from None
            self.had_effect = True
        wiped.kill()

    async def stop(self, cluster: Cluster) -> None:
        self._killed[0].start()
