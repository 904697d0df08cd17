"""Nobody reads the logs of members, as when the program behind a pipe hangs."""

from __future__ import annotations

import asyncio
import http.client
import random
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, ClassVar, Final

from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import Fault, Layer, value_of
from tests.jepsen.faults.log_pipe import LogPipe
from tests.support.cluster import Member

ANSWER_SECONDS: Final = 2.0


class BlockedLog(Fault):
    name: ClassVar[str] = "blocked-log"
    layer: ClassVar[Layer] = "log"
    effect: ClassVar[str] = "a log that stayed full"

    def __init__(self) -> None:
        super().__init__()
        self._pipes: dict[str, LogPipe] = {}
        self._victims: Sequence[Member] = ()

    def prepare(self, cluster: Cluster) -> None:
        for member in cluster.members:
            pipe = self._pipes[member.name] = LogPipe(member)
            cluster.at_end(pipe.close)

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._victims = draw.sample(cluster.members, draw.randint(1, len(cluster.members)))
        for member in self._victims:
            self._pipes[member.name].block()
        return value_of(self._victims)

    async def observe(self, cluster: Cluster) -> None:
        await asyncio.gather(*(asyncio.to_thread(_cause_lines, member) for member in self._victims))

    async def stop(self, cluster: Cluster) -> None:
        for member in self._victims:
            self.had_effect |= self._pipes[member.name].unblock()


def _cause_lines(member: Member) -> None:
    """Makes the member log something. It may be down or paused."""
    with suppress(OSError, http.client.HTTPException):
        _set_log_level(member, "DEBUG")
        with socket.create_connection((member.address, member.port), ANSWER_SECONDS) as malformed:
            malformed.sendall(b"\x00\x01\r\n\r\n")
            malformed.recv(1)
        _set_log_level(member, "INFO")


def _set_log_level(member: Member, level: str) -> None:
    member.request("PUT", "/config/local/log", f'{{"Level": "{level}"}}', ANSWER_SECONDS)
