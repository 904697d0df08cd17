"""A benchmark's settings and measurements, and the report as text or JSON."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator
from typing import Final, NamedTuple

from etcdpy.cli.tree import printable

BUCKETS_PER_DOUBLING: Final = 100
BAR_WIDTH: Final = 40
CPU_BOUND_SHARE: Final = 0.8


class Workload(NamedTuple):
    api: str
    clients: int
    duration: float
    value_size: int
    rate: float | None
    target: float
    prefix: str


class Latencies:
    """Milliseconds in logarithmic buckets: memory is bounded, and a percentile is at most 1% too high."""

    def __init__(self) -> None:
        self.count = 0
        self._max = 0.0
        self._buckets = Counter[int]()

    def add(self, ms: float) -> None:
        self.count += 1
        self._max = max(self._max, ms)
        self._buckets[math.ceil(math.log2(ms) * BUCKETS_PER_DOUBLING)] += 1

    def percentile(self, percent: int) -> float:
        """Returns 0 if no write was acknowledged."""
        seen = 0
        for bucket, count in sorted(self._buckets.items()):
            seen += count
            if seen * 100 >= self.count * percent:
                return min(math.exp2(bucket / BUCKETS_PER_DOUBLING), self._max)
        return 0.0

    def summary(self) -> dict[str, float]:
        percents = {"p50": 50, "p90": 90, "p99": 99, "max": 100}
        return {name: round(self.percentile(percent), 3) for name, percent in percents.items()}

    def histogram(self) -> list[tuple[float, int]]:
        """Returns each row's upper bound, which is a power of two, and its count."""
        rows = Counter[int]()
        for bucket, count in self._buckets.items():
            rows[math.ceil(bucket / BUCKETS_PER_DOUBLING)] += count
        return [(math.exp2(row), rows[row]) for row in range(min(rows), max(rows) + 1)] if rows else []


class Result:
    def __init__(self, workload: Workload, prefix: str) -> None:
        self.latencies = Latencies()
        self.stopped: str | None = None
        self._workload = workload
        self._prefix = prefix
        self._errors = Counter[str]()
        self._examples: dict[str, str] = {}
        self._endpoint = ""
        self._seconds = self._throughput = self._cpu_share = 0.0
        self._verified = self._unsent = 0

    def add_error(self, kind: str, detail: str) -> None:
        self._errors[kind] += 1
        self._examples.setdefault(kind, f"{kind}: {detail}" if detail else kind)

    def add_verified_key(self) -> None:
        self._verified += 1

    def stop_early(self, reason: str) -> None:
        self.stopped = self.stopped or reason

    def finish(self, endpoint: str, seconds: float, cpu_seconds: float, sent: int) -> None:
        if self._workload.rate and not self.stopped:
            seconds = max(seconds, self._workload.duration)  # the last write is due before the end
            self._unsent = math.ceil(self._workload.rate * self._workload.duration) - sent
        self._endpoint, self._seconds = endpoint, seconds
        self._throughput = self.latencies.count / seconds
        self._cpu_share = cpu_seconds / seconds

    @property
    def passed(self) -> bool:
        return self._target_met and not self._errors and not self.stopped

    @property
    def _target_met(self) -> bool:
        return self._throughput >= self._workload.target

    def progress(self, seconds: float) -> str:
        return (
            f"{seconds:.0f}/{self._workload.duration:g} s: {self.latencies.count / seconds:,.0f} writes/s,"
            f" p99 {self.latencies.percentile(99):.1f} ms, {self._errors.total():,} errors"
        )

    def as_json(self) -> dict[str, object]:
        return {
            "writes_per_second": round(self._throughput, 3),
            "acknowledged": self.latencies.count,
            "errors": self._errors.total(),
            "latency_ms": self.latencies.summary(),
            "histogram": [{"up_to_ms": bound, "count": count} for bound, count in self.latencies.histogram()],
            "target": self._workload.target,
            "target_met": self._target_met,
            "verified_keys": self._verified,
            "seconds": round(self._seconds, 3),
            "api": self._workload.api,
            "endpoint": self._endpoint,
            "prefix": self._prefix,
            "stopped_early": self.stopped,
            "cpu_bound": self._cpu_share >= CPU_BOUND_SHARE,
            "messages": [*self._messages()],
        }

    def lines(self) -> Iterator[str]:
        workload, count = self._workload, self.latencies.count
        yield f"Workload:    {workload.api}, {workload.clients} clients, {workload.value_size}-byte values"
        yield f"Endpoint:    {self._endpoint}"
        yield f"Throughput:  {_per_second(self._throughput)} ({count:,} acknowledged in {self._seconds:.1f} s)"
        if count:
            yield "Latency:     " + ", ".join(f"{name} {ms:.1f} ms" for name, ms in self.latencies.summary().items())
        for bound, writes in self.latencies.histogram():
            yield f"  <= {bound:>5g} ms {writes:>10,} {'#' * math.ceil(BAR_WIDTH * writes / count)}".rstrip()
        yield f"Errors:      {self._errors.total():,}"
        yield f"Verified:    {self._verified} of {workload.clients} keys"
        if count and workload.api == "v3":
            yield "History:     these writes count against the quota until the next compaction"
        yield f"Target:      {_per_second(workload.target)}, {'met' if self._target_met else 'missed'}"
        yield from map(printable, self._messages())

    def _messages(self) -> Iterator[str]:
        for kind, count in self._errors.most_common():
            yield f"Error ({count:,}x): {self._examples[kind]}"
        if self.stopped:
            yield f"Stopped early: {self.stopped}."
        if self._unsent:
            yield f"{self._unsent:,} scheduled writes were not sent, because all clients were busy."
        if self._cpu_share >= CPU_BOUND_SHARE:
            yield f"This command's CPU was the bottleneck ({self._cpu_share:.0%} of a core). The cluster may be faster."


def _per_second(writes: float) -> str:
    return f"{writes:,.0f} writes/s" if writes >= 100 else f"{writes:.3g} writes/s"
