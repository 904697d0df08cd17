"""Asks the other members for their time, to measure round trips and differences between clocks (etcd 3.4:
rafthttp/probing_status.go)."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import time
from datetime import UTC, datetime
from typing import Final

from cluster.members.membership import Member
from cluster.process.log_limit import LogLimit
from cluster.transport.dial import Answer, Ask, DialError
from etcdpy.base.moved import logger_name
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.histogram import NETWORK_BUCKETS, Histogram
from etcdpy.server.http.request import Request
from etcdpy.server.http.responses import Response, json_response

log = logging.getLogger(logger_name(__name__))

PATH: Final = "/raft/probing"
FIRST_PROBE_SECONDS: Final = 1.0
"""The first probe waits this long, because the other members may be starting, too."""
PROBE_SECONDS: Final = 5.0
ANSWER_SECONDS: Final = 4.0
EXPECTED_DIFFERENCE_SECONDS: Final = 1.0
REPEAT_SECONDS: Final = 3600.0


async def answer_probe(request: Request) -> Response:
    return json_response({"OK": True, "Now": datetime.now(UTC).isoformat()})


class PeerProbes:
    """The results of the probes, by member id: `round_trips`, and `clock_differences` in seconds, which are positive if
    the other member's clock is ahead."""

    def __init__(self) -> None:
        self.round_trips: dict[int, Histogram] = {}
        self.clock_differences: dict[int, float] = {}
        self._limits: dict[int, LogLimit] = {}

    async def watch(self, cluster: ClusterService, ask: Ask) -> None:
        """Probes all other members regularly. `ask` sends a GET request to a peer URL."""
        await asyncio.sleep(FIRST_PROBE_SECONDS)
        while True:
            others = [member for member in cluster.members if member.id != cluster.node.status.member_id]
            for known in (self.round_trips, self.clock_differences, self._limits):
                for removed in known.keys() - {member.id for member in others}:
                    del known[removed]
            await asyncio.gather(*(self._probe(member, ask) for member in others))
            await asyncio.sleep(PROBE_SECONDS)

    async def _probe(self, member: Member, ask: Ask) -> None:
        for url in member.peer_urls:
            # The transport reports lost peers. The other errors come from malformed answers.
            with contextlib.suppress(DialError, TimeoutError, ValueError, KeyError, TypeError):
                async with asyncio.timeout(ANSWER_SECONDS):
                    answer = await ask(url, PATH)
                self.add(member.id, answer, time.time())
                return

    def add(self, member_id: int, answer: Answer, now: float) -> None:
        """`now` is this member's time when the answer arrived."""
        self.round_trips.setdefault(member_id, Histogram(NETWORK_BUCKETS)).observe(answer.seconds)
        theirs = datetime.fromisoformat(json.loads(answer.body)["Now"]).timestamp()
        difference = theirs - (now - answer.seconds / 2)
        self.clock_differences[member_id] = difference
        is_too_high = abs(difference) - answer.seconds / 2 > EXPECTED_DIFFERENCE_SECONDS
        if is_too_high and self._limits.setdefault(member_id, LogLimit(REPEAT_SECONDS)).passes():
            fields = {
                "peer": f"{member_id:x}",
                "difference": f"{difference:+.3f}s",
                "expected": f"{EXPECTED_DIFFERENCE_SECONDS:g}s",
            }
            log.warning("the clock difference against a peer is too high", extra={"fields": fields})
