"""Connections between members break again and again, often in the middle of a message."""

from __future__ import annotations

import asyncio
import random
from itertools import permutations
from typing import Any, ClassVar, Final

from etcdpy.testing.network import Link
from etcdpy.testing.toxiproxy import Toxiproxy
from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import value_of
from tests.jepsen.faults.links import PADDING, LinkFault, ask_through_proxy

BYTES: Final = (5_000, 50_000)
"""What a connection carries before it breaks, at least and at most."""
ALL_SECONDS: Final = 3.0
"""Within this time, a healthy link would carry more than `BYTES`."""
STREAMS: Final = ("upstream", "downstream")


class Lossy(LinkFault):
    name: ClassVar[str] = "lossy"
    effect: ClassVar[str] = "a connection that broke after some requests"

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._links = list(permutations([member.name for member in cluster.members], 2))

        async def limit(toxiproxy: Toxiproxy) -> None:
            for proxy in (await toxiproxy.proxies()).values():
                for stream in STREAMS:
                    await proxy.add("limit_data", stream=stream, bytes=draw.randint(*BYTES))

        await asyncio.to_thread(cluster.network.run, limit)
        return value_of(cluster.members)

    async def is_disturbed(self, cluster: Cluster, link: Link) -> bool:
        requests = 2 * BYTES[1] // PADDING
        seen = await ask_through_proxy(cluster, link, requests, ALL_SECONDS)
        return 0 < seen.answers < requests and seen.seconds < ALL_SECONDS
