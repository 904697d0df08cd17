"""DNS is slow, silent or wrong, or a name moves. The members must keep their quorum, and find each other afterwards.

A member asks DNS only when it connects, so each disturbance also ends the connections to one member, the victim."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from http.client import HTTPException
from typing import Any, ClassVar, Final

from tests.jepsen.at_rest import connected_peers
from tests.jepsen.cluster import Cluster
from tests.jepsen.demands import DEMAND_SECONDS, RETRY_SECONDS, Unmet, demand_service
from tests.jepsen.fault import Fault, value_of
from tests.support import named_hosts
from tests.support.cluster import Member
from tests.support.named_hosts import NamedMember

KINDS: Final = ("slow", "silent", "silent-dead", "wrong", "moved")
SLOW_SECONDS: Final = 3.0
"""Longer than a member waits for a connection, and shorter than the C library waits for an answer."""


class Dns(Fault):
    name: ClassVar[str] = "dns"
    turns: ClassVar[int] = len(KINDS)
    needs_hosts: ClassVar[bool] = True
    effect: ClassVar[str] = "a peer's query for the victim's name"
    promise: ClassVar[str] = "the quorum holds, and the cluster heals"
    _kind: str
    _victim: NamedMember
    _others: list[NamedMember]
    _queries_before: int

    def __init__(self) -> None:
        super().__init__()
        self._next_kinds: list[str] = []
        self._was_noticed: dict[str, bool] = {}

    @staticmethod
    def why_impossible() -> str | None:
        return named_hosts.why_impossible()

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._next_kinds = self._next_kinds or draw.sample(KINDS, len(KINDS))
        self._kind = self._next_kinds.pop()
        with self.demanding():  # after an earlier fault, a member may not yet know the address of each peer
            await _demand_links(cluster, f"before {self._kind}")
        victim = await cluster.leader_or_any(draw) if draw.random() < 0.5 else draw.choice(cluster.members)
        assert isinstance(victim, NamedMember)
        others = [member for member in cluster.members if isinstance(member, NamedMember) and member is not victim]
        self._victim, self._others = victim, draw.sample(others, len(others))
        self._disturb(cluster, draw)
        self._queries_before = self._queries(cluster)
        if self._kind == "moved":
            return value_of([victim], kind=self._kind)
        value = value_of(
            [victim, self._others[0]] if self._kind == "silent-dead" else [victim], has_pids=True, kind=self._kind
        )
        victim.kill()
        if self._kind != "silent-dead":
            victim.start()
        return value

    async def observe(self, cluster: Cluster) -> None:
        was_asked = await _happens(lambda: self._queries(cluster) > self._queries_before)
        self._was_noticed[self._kind] = was_asked or self._was_noticed.get(self._kind, False)
        if self._kind == "silent-dead":
            self._others[0].kill()
            self._others[0].start()
        is_reachable = self._kind not in ("silent-dead", "wrong")
        with self.demanding():
            await _demand_service(cluster.members if is_reachable else self._others, f"during {self._kind}")

    async def stop(self, cluster: Cluster) -> None:
        cluster.named_network.dns.heal()
        self._victim.host.publish()
        self._victim.start()
        with self.demanding():
            await _demand_links(cluster, f"after {self._kind}")
            await _demand_service(cluster.members, f"after {self._kind}")

    def missing_effect(self) -> str | None:
        unnoticed = [kind for kind, was_noticed in self._was_noticed.items() if not was_noticed]
        if self._was_noticed and not unnoticed:
            return None
        return f"not seen: {self.effect}, during {', '.join(unnoticed or KINDS)}"

    def _disturb(self, cluster: Cluster, draw: random.Random) -> None:
        network, host = cluster.named_network, self._victim.host
        match self._kind:
            case "slow":
                network.dns.slow(SLOW_SECONDS)
            case "silent" | "silent-dead":
                network.dns.silence(host.name)
            case "wrong":
                network.dns.set(host.name, draw.choice([self._others[0].host.address, network.dead_name_server]))
            case "moved":
                host.move()

    def _queries(self, cluster: Cluster) -> int:
        dns = cluster.named_network.dns
        return sum(dns.queries(self._victim.host.name, client=other.host.address) for other in self._others)


async def _demand_service(members: Iterable[Member], when: str) -> None:
    try:
        for member in members:
            await demand_service(member)
    except Unmet as unmet:
        raise Unmet(f"{when}, {unmet}") from None


async def _demand_links(cluster: Cluster, when: str) -> None:
    """Each member is connected to each other. A quorum would hide two followers that don't find each other."""
    for member in cluster.members:
        if not await _happens(lambda member=member: connected_peers(member) == len(cluster.members) - 1):
            raise Unmet(f"{when}, {member.name} lacked a peer for {DEMAND_SECONDS:g} s")


async def _happens(condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + DEMAND_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError, HTTPException):  # a member is starting
            if await asyncio.to_thread(condition):
                return True
        await asyncio.sleep(RETRY_SECONDS)
    return False
