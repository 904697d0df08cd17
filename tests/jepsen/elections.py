"""Measures how long writes wait for a new leader, and how a cluster works while some members can't reach each other:

    python -m tests.jepsen.elections

The members have the default election timeout of 1 s. A full `make jepsen` ends with this measurement."""

from __future__ import annotations

import asyncio
import math
import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from etcdpy.testing.network import Link, between, ring
from tests.jepsen.connection import Connection, Refused, Unknown
from tests.jepsen.verdict import Verdict
from tests.support.cluster import HOST, Cluster, Member

DEFAULTS: Final = ("--heartbeat-interval=100", "--election-timeout=1000")
WRITE_EVERY_SECONDS: Final = 0.05
SETTLED_SECONDS: Final = 5.0
CUT_SECONDS: Final = 20.0
ASKING_SECONDS: Final = 0.5
KILLS: Final = 100


def measure(*, partitions: bool) -> Iterator[tuple[str, Verdict]]:
    """Each check with its verdict. `partitions` need toxiproxy."""
    yield f"{KILLS} killed leaders", judge_waits(_waits_after_kills(KILLS))
    if partitions:
        for name, (members, shape) in PARTITIONS.items():
            yield name, judge_partition(_live_with(members, shape))


def judge_waits(waits: Sequence[float]) -> Verdict:
    median, p99 = statistics.median(waits), sorted(waits)[math.ceil(len(waits) * 0.99) - 1]
    figures = f"writes resume after {median:.2f} s (median) and {p99:.2f} s (99th percentile)"
    return Verdict("passed" if median <= 1.5 and p99 <= 3 else "violated", figures)


def judge_partition(seen: Seen) -> Verdict:
    if not seen.has_leader:
        return Verdict("violated", f"no leader after {SETTLED_SECONDS:.0f} s")
    figures = f"{seen.changes} changes of leader after {SETTLED_SECONDS:.0f} s, {seen.successes:.0%} of writes succeed"
    return Verdict("passed" if seen.changes <= 1 and seen.successes >= 0.8 else "violated", figures)


async def write(member: Member, key: str) -> bool:
    connection = Connection(HOST, member.port)
    try:
        await connection.ask("PUT", f"/v2/keys/{key}", {"value": "x"})
    except (Refused, Unknown):
        return False
    finally:
        connection.close()
    return True


# A killed leader.


def _waits_after_kills(kills: int) -> list[float]:
    waits = []
    with Cluster(3, flags=DEFAULTS) as cluster:
        for _ in range(kills):
            leader = cluster.leader
            others = [member for member in cluster.members if member is not leader]
            leader.kill()
            waits.append(asyncio.run(_until_success(others)))
            cluster.start()
    return waits


async def _until_success(members: Sequence[Member]) -> float:
    """Writes again and again, because a write that was on its way to the old leader may be lost."""
    began = time.monotonic()
    writes: list[asyncio.Task[bool]] = []
    while not any(write.done() and write.result() for write in writes) and time.monotonic() < began + CUT_SECONDS:
        writes += [asyncio.create_task(write(member, "after-kill")) for member in members]
        await asyncio.sleep(WRITE_EVERY_SECONDS)
    for one in writes:
        one.cancel()
    return time.monotonic() - began


# Partitions in which a majority still has a way to each other.

Shape = Callable[[Sequence[str]], set[Link]]
"""The links to cut. The first name is the leader's."""

PARTITIONS: Final[Mapping[str, tuple[int, Shape]]] = {
    "one link cut": (3, lambda names: between(names[:1], names[1:2])),
    "a leader that hears nobody": (3, lambda names: {(name, names[0]) for name in names[1:]}),
    "a ring of five": (5, ring),
}


class Seen(NamedTuple):
    has_leader: bool
    """Whether there was a leader after `SETTLED_SECONDS`."""
    changes: int
    successes: float
    """The share of successful writes, of those to members that reach the leader."""


def _live_with(members: int, shape: Shape) -> Seen:
    with Cluster(members, toxiproxy=True, flags=DEFAULTS) as cluster:
        leader = cluster.leader.name
        cut = shape([leader, *(member.name for member in cluster.members if member.name != leader)])
        cluster.network.cut(cut)
        time.sleep(SETTLED_SECONDS - ASKING_SECONDS)
        try:
            return asyncio.run(_observe(cluster, cut))
        except TimeoutError:
            return Seen(False, 0, 0.0)


async def _observe(cluster: Cluster, cut: set[Link]) -> Seen:
    began = time.monotonic()
    leader = (await asyncio.to_thread(lambda: cluster.leader)).name
    has_leader = time.monotonic() - began <= ASKING_SECONDS
    reaching = [member for member in cluster.members if not {(member.name, leader), (leader, member.name)} & cut]
    deadline = time.monotonic() + CUT_SECONDS
    leaders, writes = [leader], []
    while time.monotonic() < deadline:
        writes += [asyncio.create_task(write(member, "during-cut")) for member in reaching]
        leaders.append((await asyncio.to_thread(lambda: cluster.leader)).name)
        await asyncio.sleep(WRITE_EVERY_SECONDS)
    return Seen(has_leader, sum(a != b for a, b in pairwise(leaders)), statistics.mean(await asyncio.gather(*writes)))


if __name__ == "__main__":
    for check, verdict in measure(partitions=True):
        print(verdict.line(check), flush=True)
