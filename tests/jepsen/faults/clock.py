"""The clocks of members jump, and some then run too fast or too slowly. Only the time of day is wrong, because a
monotonic clock never jumps."""

from __future__ import annotations

import asyncio
import itertools
import os
import random
import time
from collections.abc import Sequence
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import Any, ClassVar, Final

from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import Fault, Layer, value_of
from tests.support.cluster import Member

PROGRAM: Final = Path(__file__).parent / "wrong_clock"
"""Python imports its `sitecustomize` at the start of a member."""
CORRECT: Final = (0, 1.0)
WRONG: Final = ((3600, 1.0), (-120, 1.0), (10, 1.0), (-10, 1.0), (60, 2.0), (-60, 0.5))
"""Seconds to add, and the speed."""
CACHE_SECONDS: Final = 0.2
"""Members notice a change of their clock within this time."""
NOTICE_SECONDS: Final = 10.0
ANSWER_SECONDS: Final = 1.0
POLL_SECONDS: Final = 0.1
LEAST_SECONDS: Final = 5.0
"""The `Date` of an answer has whole seconds, and may be a second old."""


class Clock(Fault):
    name: ClassVar[str] = "clock"
    layer: ClassVar[Layer] = "clock"
    effect: ClassVar[str] = "an answer of a member with a wrong date"
    _victims: Sequence[Member] = ()

    def prepare(self, cluster: Cluster) -> None:
        for member in cluster.members:
            _set(member, CORRECT)
            path = [str(PROGRAM), member.environment.get("PYTHONPATH")]
            member.environment |= {"PYTHONPATH": os.pathsep.join(filter(None, path)), "WRONG_CLOCK": str(_file(member))}

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._victims = draw.sample(cluster.members, draw.randint(1, len(cluster.members)))
        clocks = {member: draw.choice(WRONG) for member in self._victims}
        for member, clock in clocks.items():
            _set(member, clock)
        await asyncio.sleep(CACHE_SECONDS)
        return value_of(self._victims, clocks=list(clocks.values()))

    async def observe(self, cluster: Cluster) -> None:
        """Members may be down or paused now."""
        deadline = time.monotonic() + NOTICE_SECONDS
        for member in itertools.cycle(self._victims):
            if self.had_effect or time.monotonic() > deadline:
                return
            self.had_effect = abs(await _date(member) - time.time()) > LEAST_SECONDS
            await asyncio.sleep(POLL_SECONDS)

    async def stop(self, cluster: Cluster) -> None:
        for member in self._victims:
            _set(member, CORRECT)


def _file(member: Member) -> Path:
    return member.log.with_suffix(".clock")


def _set(member: Member, clock: tuple[int, float]) -> None:
    """Replaces the file, because the member may read it at any time."""
    seconds, speed = clock
    new = _file(member).with_suffix(".new")
    new.write_text(f"{seconds} {speed} {time.time_ns()}")
    new.replace(_file(member))


async def _date(member: Member) -> float:
    """The time of day in an answer of the member, or the correct one if there is no answer."""
    try:
        async with asyncio.timeout(ANSWER_SECONDS):
            reader, writer = await asyncio.open_connection(member.address, member.port)
            try:
                writer.write(b"GET /version HTTP/1.1\r\nHost: member\r\nConnection: close\r\n\r\n")
                head = await reader.readuntil(b"\r\n\r\n")
            finally:
                writer.transport.abort()
    except (OSError, TimeoutError, asyncio.IncompleteReadError):
        return time.time()
    [date] = [line[5:] for line in head.decode().splitlines() if line.lower().startswith("date:")]
    return parsedate_to_datetime(date.strip()).timestamp()
