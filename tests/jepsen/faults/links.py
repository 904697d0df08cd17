"""What the faults of the network have in common: proxies between the members, and requests that show the effect."""

from __future__ import annotations

import asyncio
import itertools
import random
import time
from abc import abstractmethod
from collections.abc import Collection
from typing import ClassVar, Final, NamedTuple

from etcdpy.testing.network import Link, find_server
from etcdpy.testing.toxiproxy import Toxiproxy
from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import Fault, Layer

OBSERVE_SECONDS: Final = 10.0
"""Members may have to start first."""
ANSWER_SECONDS: Final = 1.0
PADDING: Final = 4000
"""Bytes in the head of each request."""


class LinkFault(Fault):
    """A fault of the links between members. The clients reach all members."""

    layer: ClassVar[Layer] = "network"
    needs_toxiproxy: ClassVar[bool] = True

    def __init__(self) -> None:
        super().__init__()
        self._links: Collection[Link] = ()
        """The links that the fault affects."""

    @staticmethod
    def why_impossible() -> str | None:
        try:
            find_server()
        except FileNotFoundError as error:
            return str(error)
        return None

    async def observe(self, cluster: Cluster) -> None:
        """Tries one link after the other, because members may also be down or paused now."""
        deadline = time.monotonic() + OBSERVE_SECONDS
        for link in itertools.cycle(random.Random(0).sample(sorted(self._links), len(self._links))):
            if self.had_effect or time.monotonic() > deadline:
                return
            self.had_effect = await self.is_disturbed(cluster, link)

    @abstractmethod
    async def is_disturbed(self, cluster: Cluster, link: Link) -> bool:
        """Whether requests on this link show the effect."""

    async def stop(self, cluster: Cluster) -> None:
        await asyncio.to_thread(cluster.heal)


class Seen(NamedTuple):
    answers: int
    seconds: float
    """Until the last answer, the end of the connection or the time limit."""


async def ask_through_proxy(cluster: Cluster, link: Link, requests: int = 1, seconds: float = ANSWER_SECONDS) -> Seen:
    sender, receiver = link
    async with Toxiproxy(cluster.network.url) as toxiproxy:
        proxies = await toxiproxy.proxies()
    return await _ask(proxies[f"{sender}-{receiver}"].listen, requests, seconds)


async def ask_directly(cluster: Cluster, receiver: str) -> Seen:
    [member] = [member for member in cluster.members if member.name == receiver]
    return await _ask(member.peer_url.partition("://")[2], 1, ANSWER_SECONDS)


async def _ask(address: str, requests: int, seconds: float) -> Seen:
    """Sends one request after the other on one connection."""
    request = f"GET /members HTTP/1.1\r\nHost: member\r\nX-Padding: {'x' * PADDING}\r\n\r\n".encode()
    answers, began = 0, time.monotonic()
    host, _, port = address.rpartition(":")
    writer = None
    try:
        async with asyncio.timeout(seconds):
            reader, writer = await asyncio.open_connection(host, int(port))
            while answers < requests:
                writer.write(request)
                head = await reader.readuntil(b"\r\n\r\n")
                [length] = [line[15:] for line in head.lower().splitlines() if line.startswith(b"content-length:")]
                await reader.readexactly(int(length))
                answers += 1
    except (OSError, TimeoutError, asyncio.IncompleteReadError):
        pass
    finally:
        if writer is not None:
            writer.transport.abort()
    return Seen(answers, time.monotonic() - began)
