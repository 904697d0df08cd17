"""The parts with objects of 6 KB, under the load of `objectload/`. It goes to all members.

etcdpy writes its state now and then, as a snapshot. So the CPU time and the bytes of a write are measured from the end
of a member's snapshot to the end of a later one. etcd writes its database all the time, and needs no such period.
"""

from __future__ import annotations

import time
from collections.abc import Generator, Iterator
from pathlib import Path

from . import usage
from .errors import BenchError
from .objects import (
    ObjectLoad,
    Period,
    flags_for,
    object_load,
    snapshots_made,
    status,
    wait_until,
    wait_until_serving,
)
from .scale import Scale
from .servers import Cluster, Member, Plan, Product, kill, plan, run, start
from .snapshots import save
from .usage import MIB

Figures = Generator[tuple[str, float], None, None]

SLOW, FAST = 500, 1_000
"""Updates a second."""

MEMORY_FOR_EACH_BYTE, MEMORY_BESIDES = 1.5, 150e6
"""The memory that a member may need, by its dbSize."""

_LOOK_SECONDS = 0.5


def sizes(scale: Scale) -> dict[str, int]:
    """The number of objects for each part."""
    return {"large-tenth": scale.objects // 10, "large": scale.objects}


def tenth(product: Product, directory: Path, scale: Scale) -> Figures:
    return _part("large-tenth", plan(product, directory), scale)


def whole(product: Product, directory: Path, scale: Scale) -> Figures:
    return _part("large", plan(product, directory), scale)


PARTS = {"large-tenth": tenth, "large": whole}


def _part(name: str, planned: Plan, scale: Scale) -> Figures:
    objects = sizes(scale)[name]
    flags = (*flags_for(objects), *scale.object_flags)
    with (
        run(planned, *flags) as cluster,
        usage.peak_memory(cluster.members) as memory,
        object_load(cluster.members, objects) as load,
    ):
        trial = _Trial(planned, flags, cluster, load, memory, scale.object_seconds)
        yield from ((f"{name}.{figure}", value) for figure, value in trial.figures())


class _Trial:
    def __init__(
        self,
        planned: Plan,
        flags: tuple[str, ...],
        cluster: Cluster,
        load: ObjectLoad,
        memory: usage.PeakMemory,
        seconds: int,
    ) -> None:
        self._planned, self._flags, self._cluster = planned, flags, cluster
        self._members = cluster.members
        self._load, self._memory, self._seconds = load, memory, seconds
        self._has_database = (cluster.members[0].data_dir / "member/snap/db").is_file()  # ours is a directory
        self._peak_mib = 0.0
        self._peak_db_bytes = 0

    def figures(self) -> Iterator[tuple[str, float]]:
        """The highest rate comes last, and is no part of the peak: a quicker server keeps more history there."""
        yield "filling.rate", self._load.filling.writes / self._load.filling.seconds
        yield self._peak_of("filling")
        term = status(self._members[0], "raftTerm")
        yield from self._paced_writes()
        yield from self._backup()
        yield "elections.count", status(self._members[0], "raftTerm") - term
        yield from self._restart()
        yield "dbSize.MiB", self._peak_db_bytes / MIB
        yield "peak.MiB", self._peak_mib
        yield "peak.allowed.part", self._peak_mib * MIB / (MEMORY_FOR_EACH_BYTE * self._peak_db_bytes + MEMORY_BESIDES)
        yield from self._highest_rate()

    def _paced_writes(self) -> Iterator[tuple[str, float]]:
        self._load.pace(FAST)
        self._pass(self._seconds)
        timekeeper = self._next_snapshot(self._members)
        yield from _latencies(FAST, self._load.pace(SLOW))
        yield self._peak_of(str(FAST))
        written, cpu = usage.device_bytes(self._planned.directory), usage.cpu_seconds(self._members)
        self._load.pace(SLOW)
        self._pass(self._seconds)
        self._next_snapshot(timekeeper)
        period, cpu = self._load.pace(SLOW), usage.cpu_seconds(self._members) - cpu
        written = usage.device_bytes(self._planned.directory) - written
        yield from _latencies(SLOW, period)
        yield self._peak_of(str(SLOW))
        yield "cpu.ms", 1000 * cpu / period.writes
        yield "disk.KB", written / len(self._members) / period.writes / 1000

    def _backup(self) -> Iterator[tuple[str, float]]:
        file = self._planned.directory / "backup.db"
        yield "backup.s", save(self._cluster.leader(), file)
        yield "backup.longest.ms", self._load.pace(SLOW).max_ms
        yield self._peak_of("backup")
        file.unlink()

    def _restart(self) -> Iterator[tuple[str, float]]:
        number = self._members.index(self._cluster.follower())
        kill([self._members[number]])
        begun = time.monotonic()
        self._members[number] = start(self._planned, number, self._flags)
        wait_until_serving(self._members[number])
        yield "restart.s", time.monotonic() - begun
        self._pass(self._seconds / 6)  # its watch comes back
        yield self._peak_of("restart")

    def _highest_rate(self) -> Iterator[tuple[str, float]]:
        """A write counts only if its events have arrived."""
        self._load.pace("max")
        self._pass(self._seconds)
        period = self._load.pace(0)
        yield "highest.rate", min(period.writes, period.events / len(self._members)) / period.seconds
        yield "highest.failures.count", period.failures
        yield "highest.peak.MiB", self._memory.take_mib()

    def _next_snapshot(self, members: list[Member]) -> list[Member]:
        """Waits until one of these members has finished a snapshot, and returns it."""
        if self._has_database:
            return members
        before = [snapshots_made(member) for member in members]

        def finished() -> list[Member]:
            self._look_at_db_size()
            return [member for member, old in zip(members, before, strict=True) if snapshots_made(member) > old][:1]

        wait_until(finished, "snapshot", self._members, _LOOK_SECONDS)
        return finished()

    def _pass(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(_LOOK_SECONDS)
            self._look_at_db_size()

    def _look_at_db_size(self) -> None:
        self._peak_db_bytes = max(self._peak_db_bytes, status(self._members[0], "dbSize"))

    def _peak_of(self, step: str) -> tuple[str, float]:
        peak = self._memory.take_mib()
        self._peak_mib = max(self._peak_mib, peak)
        return f"{step}.peak.MiB", peak


def _latencies(rate: int, period: Period) -> Iterator[tuple[str, float]]:
    if not period.writes:
        raise BenchError(f"no update has succeeded: {period.failure}")
    yield f"{rate}.period.s", period.seconds
    yield f"{rate}.rate", period.writes / period.seconds
    yield f"{rate}.p99.ms", period.p99_ms
    yield f"{rate}.failures.count", period.failures
