"""Measures latency with realistic networks and disks.

Loopback and a fast disk hide how many round trips and fsyncs a request waits for. Here they dominate, and the load is
light. Each scenario starts its own cluster.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple

from . import slow_hosts
from .errors import BenchError
from .go_client import Kind, prepared
from .grpc import Figures, Load
from .scale import Scale
from .servers import Cluster, Product, kill

ZONE_MS, REGION_MS = 2, 40
"""Round trips between members."""
FAST_MS, SLOW_MS, FAILOVER_MS, STALL_MS = 3, 80, 900, 4000
"""Delays of an fsync."""

_WORK_PREFIXES = {"v3": "", "v2": "v2-"}


class Stream(NamedTuple):
    """Requests of one kind, `rate` per second. With a rate of 0, each caller sends as fast as it can."""

    name: str
    kind: Kind
    rate: int


# Neither rate divides the other. Otherwise, all reads would meet the same phase of a put.
PUTS = Stream("put", Kind("put", "put", callers=256), 200)
_SMALL = (PUTS, Stream("read", Kind("linearizable read", "range", callers=128, keys=10), 73))
_LARGE = (Stream("large", Kind("16 clients put 50 KB", "put", callers=16, value_bytes=50_000), 0),)


class Step(NamedTuple):
    """Streams that run at the same time against one member."""

    role: Literal["leader", "follower"]
    streams: tuple[Stream, ...]


class Scenario(NamedTuple):
    """`fsync_ms` has the delays of the leader, the follower that gets requests, and the other follower."""

    title: str
    round_trip_ms: float
    fsync_ms: tuple[float, float, float]
    steps: tuple[Step, ...]


_LEADER, _FOLLOWER = Step("leader", _SMALL), Step("follower", _SMALL)
_LEADER_LARGE, _FOLLOWER_LARGE = Step("leader", _LARGE), Step("follower", _LARGE)
_FAST = (FAST_MS, FAST_MS, FAST_MS)

HEALTHY, FAILOVER = "zones", "failover"
STALLS = {"stalled-leader": 0, "stalled-follower": 1}
"""The position of the member whose disk stalls, with the leader first."""
ONE_SLOW_DISK = ("slow-leader", "slow-follower")
SCENARIOS = {
    HEALTHY: Scenario("three zones", ZONE_MS, _FAST, (_LEADER, _FOLLOWER, _LEADER_LARGE, _FOLLOWER_LARGE)),
    "regions": Scenario("three regions", REGION_MS, _FAST, (_LEADER, _FOLLOWER)),
    "slow-leader": Scenario("slow leader disk", ZONE_MS, (SLOW_MS, FAST_MS, FAST_MS), (_LEADER, _LEADER_LARGE)),
    "slow-follower": Scenario("slow follower disk", ZONE_MS, (FAST_MS, SLOW_MS, FAST_MS), (_FOLLOWER, _FOLLOWER_LARGE)),
    "all-slow": Scenario("all disks slow", ZONE_MS, (SLOW_MS, SLOW_MS, SLOW_MS), (_LEADER, _LEADER_LARGE)),
}
_FOR_BOTH_APIS = (*SCENARIOS, *STALLS, FAILOVER)

TIMELINE = "timeline"
"""The scenario for the chart: the leader's disk is fast, slow and fast again, for one phase each."""
PHASE_SECONDS, BUCKET_MS = 4, 250
TIMELINE_SECONDS = 3 * PHASE_SECONDS
BUCKET_STARTS_MS = range(0, TIMELINE_SECONDS * 1000, BUCKET_MS)


def bucket_figure(api: str, start_ms: int, statistic: str) -> str:
    """Return the name of the timeline's `p50` or `max` in one time bucket."""
    return f"latency.{api}.{TIMELINE}.{start_ms}.{statistic}.ms"


def figure(api: str, scenario: str, step: Step, stream: Stream) -> str:
    """Return the common prefix of a stream's figures."""
    return f"latency.{api}.{scenario}.{step.role}.{stream.name}"


def measure(
    api: str, product: Product, directory: Path, scale: Scale, names: Sequence[str] = _FOR_BOTH_APIS
) -> Figures:
    """Run the named scenarios. If some fail, run the others before raising BenchError."""
    healthy: dict[tuple[Step, Stream], Load] = {}
    failures = []
    for name in names:
        try:
            if name not in SCENARIOS:
                yield from _measure_fault(api, product, directory / name, name)
                continue
            for step, stream, load in _run_scenario(api, product, directory / name, SCENARIOS[name], scale.seconds / 2):
                prefix = figure(api, name, step, stream)
                yield f"{prefix}.p50.ms", load.p50_ms
                yield f"{prefix}.p99.ms", load.p99_ms
                if not stream.rate:
                    yield f"{prefix}.rate", load.rate
                if name == HEALTHY:
                    healthy[step, stream] = load
                elif name in ONE_SLOW_DISK and (step, stream) in healthy:
                    yield f"{prefix}.slowdown.part", load.p50_ms / healthy[step, stream].p50_ms
        except (BenchError, OSError) as error:
            failures.append(f"{name}: {error}")
    if failures:
        raise BenchError("; ".join(failures))


V3_PART, V2_PART = "latency-v3", "latency-v2"
PARTS = {V3_PART: partial(measure, "v3", names=(*_FOR_BOTH_APIS, TIMELINE)), V2_PART: partial(measure, "v2")}


def _measure_fault(api: str, product: Product, directory: Path, name: str) -> Figures:
    """Run a scenario in which a disk or a member fails during the measurement."""
    if name == FAILOVER:
        yield f"latency.{api}.failover.s", _failover_seconds(api, product, directory)
    elif name == TIMELINE:
        yield from _bucket_figures(api, _run_timeline(api, product, directory))
    else:
        yield f"latency.{api}.{name}.max.ms", _longest_wait_ms(api, product, directory, STALLS[name])


def _run_scenario(
    api: str, product: Product, directory: Path, scenario: Scenario, seconds: float
) -> Iterator[tuple[Step, Stream, Load]]:
    with slow_hosts.run(product, directory, scenario.round_trip_ms) as (cluster, disks):
        leader, *followers = _leader_first(cluster)
        for number, delay in zip((leader, *followers), scenario.fsync_ms, strict=True):
            disks[number].set_delay(delay)
        for step in scenario.steps:
            member = cluster.members[leader if step.role == "leader" else followers[0]]
            with ThreadPoolExecutor() as threads, ExitStack() as clients:
                runs = [
                    clients.enter_context(prepared([member], _in_api(api, kind), duration=f"{seconds}s", rate=rate))
                    for _, kind, rate in step.streams
                ]
                loads = list(threads.map(lambda run: run(), runs))
            if not cluster.members[leader].is_leader():
                raise BenchError("the leader changed during the load")
            for stream, load in zip(step.streams, loads, strict=True):
                yield step, stream, load


def _run_timeline(api: str, product: Product, directory: Path) -> Load:
    """Send puts to the leader while its disk slows down and recovers."""
    with slow_hosts.run(product, directory, ZONE_MS) as (cluster, disks), ThreadPoolExecutor() as threads:
        for disk in disks:
            disk.set_delay(FAST_MS)
        number = _leader_first(cluster)[0]
        leader, kind = cluster.members[number], _in_api(api, PUTS.kind)
        with prepared([leader], kind, duration=f"{TIMELINE_SECONDS}s", rate=PUTS.rate, bucket=f"{BUCKET_MS}ms") as run:
            running = threads.submit(run)
            for delay in (SLOW_MS, FAST_MS):
                time.sleep(PHASE_SECONDS)
                disks[number].set_delay(delay)
            load = running.result()
        if not leader.is_leader():
            raise BenchError("the leader changed during the load")
        return load


def _bucket_figures(api: str, load: Load) -> Figures:
    for start_ms, bucket in zip(BUCKET_STARTS_MS, load.buckets, strict=True):
        for statistic in ("p50", "max"):
            yield bucket_figure(api, start_ms, statistic), bucket[f"{statistic}_ms"]


def _longest_wait_ms(api: str, product: Product, directory: Path, position: int) -> float:
    """Stall one disk under load on all members, and return the highest latency until it has caught up."""
    with (
        slow_hosts.run(product, directory, ZONE_MS) as (cluster, disks),
        ThreadPoolExecutor() as threads,
        ExitStack() as clients,
    ):
        for disk in disks:
            disk.set_delay(FAST_MS)
        stalling = disks[_leader_first(cluster)[position]]
        runs = [
            clients.enter_context(
                prepared(cluster.members, _in_api(api, kind), duration=f"{STALL_MS + 2000}ms", rate=rate, retry=True)
            )
            for _, kind, rate in _SMALL
        ]
        loads = [threads.submit(run) for run in runs]
        for delay in (STALL_MS, FAST_MS):  # the fsync in flight keeps its delay
            time.sleep(1)
            stalling.set_delay(delay)
        return max(load.result().max_ms for load in loads)


def _failover_seconds(api: str, product: Product, directory: Path) -> float:
    """Kill the leader, and return the time until each survivor has acknowledged a write."""
    with slow_hosts.run(product, directory, ZONE_MS) as (cluster, disks):
        leader, *survivors = (cluster.members[number] for number in _leader_first(cluster))
        kind = _in_api(api, Kind("put until it succeeds", "first-put", callers=len(survivors)))
        with prepared(survivors, kind, calls=len(survivors)) as run:
            for disk in disks:
                disk.set_delay(FAILOVER_MS)
            kill([leader])
            return run().max_ms / 1000


def _leader_first(cluster: Cluster) -> list[int]:
    leader = cluster.leader()
    return sorted(range(len(cluster.members)), key=lambda number: cluster.members[number] is not leader)


def _in_api(api: str, kind: Kind) -> Kind:
    return kind._replace(work=_WORK_PREFIXES[api] + kind.work)
