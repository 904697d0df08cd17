"""Restarts all members in order, one after the other, as for an upgrade."""

from __future__ import annotations

import asyncio
import random
from contextlib import suppress
from typing import Any, ClassVar

from tests.jepsen.cluster import Cluster, stop
from tests.jepsen.fault import Fault, value_of
from tests.support.cluster import Member


class Restart(Fault):
    name: ClassVar[str] = "restart"
    effect: ClassVar[str] = "a member that has ended in order"
    _waiting: list[Member]
    """The members that still run with their old process."""

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._waiting = draw.sample(cluster.members, len(cluster.members))
        value = value_of(self._waiting, has_pids=True)
        await self._stop_next()
        return value

    async def observe(self, cluster: Cluster) -> None:
        await self._start_stopped(cluster)
        while self._waiting:
            await self._stop_next()
            await self._start_stopped(cluster)

    async def stop(self, cluster: Cluster) -> None:
        """All members run again already."""

    async def _stop_next(self) -> None:
        self.had_effect |= await stop(self._waiting.pop())

    async def _start_stopped(self, cluster: Cluster) -> None:
        """Goes on if the member does not become healthy. The end of the run reports that."""
        for member in cluster.members:
            if not member.is_running:
                member.start()
                with suppress(RuntimeError, TimeoutError):
                    await asyncio.to_thread(member.wait_until_healthy)
