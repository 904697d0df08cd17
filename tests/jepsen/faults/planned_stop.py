"""Stops all members in order, and starts them after the TTL of a lease. The lease must have survived."""

from __future__ import annotations

import asyncio
import random
import time
from typing import Any, ClassVar, Final

from tests.jepsen.cluster import Cluster, stop
from tests.jepsen.demands import RETRY_SECONDS, Unmet, demand
from tests.jepsen.fault import Fault, value_of
from tests.support.cluster import Member

TTL_SECONDS: Final = 6
EXPIRY_SECONDS: Final = 1.0
"""A new leader gets this time to end the lease wrongly."""


class PlannedStop(Fault):
    name: ClassVar[str] = "planned-stop"
    effect: ClassVar[str] = "a lease that was renewed after a clean stop of all members"
    promise: ClassVar[str] = "leases survive"
    _lease: Any = None
    _served_seconds = 0.0
    """At most for this time since the grant, a majority was running."""

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        """Half of the time, the leader goes first."""
        await cluster.wait_for_all()
        leader, order = await cluster.leader_or_any(draw), draw.sample(cluster.members, len(cluster.members))
        if draw.random() < 0.5:
            order.sort(key=lambda member: member is not leader)
        value, begun, self._lease = value_of(order, has_pids=True), time.monotonic(), None
        with self.demanding():
            self._lease = (await demand(leader, "lease/grant", {"TTL": TTL_SECONDS}))["ID"]
        for number, member in enumerate(order):
            await stop(member)
            if number == len(order) // 2:
                self._served_seconds = time.monotonic() - begun
        return value

    async def observe(self, cluster: Cluster) -> None:
        await asyncio.sleep(TTL_SECONDS)

    async def stop(self, cluster: Cluster) -> None:
        for member in cluster.members:
            member.start()
        opened = sorted(await asyncio.gather(*map(_opened_at, cluster.members)))
        if self._lease is None:
            return
        with self.demanding():
            await demand(cluster.members[0], "kv/range", {"key": "/"})
            await asyncio.sleep(EXPIRY_SECONDS)
            renewed = await demand(cluster.members[0], "lease/keepalive", {"ID": self._lease})
            served = self._served_seconds + time.monotonic() - opened[len(opened) // 2]
            self.had_effect |= bool(renewed.get("TTL"))
            if not renewed.get("TTL") and served < TTL_SECONDS:
                raise Unmet(f"a lease of {TTL_SECONDS} s has ended, although a majority ran for only {served:.1f} s")


async def _opened_at(member: Member) -> float:
    """The last time at which its port was still closed."""
    closed_at = time.monotonic()
    while member.is_running:
        try:
            _, writer = await asyncio.open_connection(member.address, member.port)
        except OSError:
            closed_at = time.monotonic()
            await asyncio.sleep(RETRY_SECONDS)
        else:
            writer.close()
            break
    return closed_at
