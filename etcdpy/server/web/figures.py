"""The numbers of one member, most of them since its start. The browser computes rates and percentiles from the
differences between two answers."""

from __future__ import annotations

import resource
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from etcdpy import __version__
from etcdpy.base.golang.json_values import Json
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.histogram import REQUEST_BUCKETS, Histogram
from etcdpy.server.http.request import Request
from etcdpy.server.http.responses import Response, json_response
from etcdpy.server.monitoring.health import Health
from etcdpy.server.monitoring.sources import Sources
from etcdpy.server.quota import Quota
from etcdpy.server.v2.api.counters import RequestCounters
from etcdpy.server.v2.store.store import Store

PATH: Final = "/etcdpy/figures"
"""The path on the peer port, for the other members."""

READS: Final = frozenset(("GET", "HEAD", "QGET"))


class V3Figures(NamedTuple):
    """The durations of successful requests, and the number of watches."""

    reads: Histogram
    writes: Histogram
    watchers: Callable[[], int]


class Figures:
    """The requests of both APIs are counted together."""

    def __init__(
        self,
        cluster: ClusterService,
        health: Health,
        store: Store,
        requests: RequestCounters,
        sources: Sources,
        quota: Quota,
        v3: V3Figures | None = None,
    ) -> None:
        self._cluster = cluster
        self._health = health
        self._store = store
        self._requests = requests
        self._sources = sources
        self._quota = quota
        self._v3 = v3

    async def serve(self, request: Request) -> Response:
        return json_response(await self.now())

    async def now(self) -> Mapping[str, Json]:
        """Waits up to a second for the proof that this member is healthy."""
        healthy = await self._health.is_healthy()
        node, store = self._cluster.node, self._store
        return {
            "healthy": healthy,
            "leads": self._cluster.is_leader,
            "term": node.term,
            "lags": {f"{member_id:x}": lag for member_id, lag in node.follower_lags().items()},
            "version": __version__,
            "compiled": self._sources.is_compiled,
            "seconds": time.monotonic(),
            "reads": self._durations(reads=True),
            "writes": self._durations(reads=False),
            "fsyncs": self._sources.fsyncs.cumulative(),
            "slowDisk": node.lag.is_slow or node.lag.is_stalled,
            "commitsStalled": node.lag.are_commits_stalled,
            "bytes": self._quota.used_bytes(),
            "quota": self._quota.limit_bytes,
            "index": store.index,
            "watchers": store.hub.count + (self._v3.watchers() if self._v3 else 0),
            "memory": _memory_bytes(),
        }

    def _durations(self, *, reads: bool) -> Json:
        """The durations of successful requests."""
        total = Histogram(REQUEST_BUCKETS)
        parts = [durations for method, durations in self._requests.durations.items() if (method in READS) is reads]
        if self._v3:
            parts.append(self._v3.reads if reads else self._v3.writes)
        for durations in parts:
            total.counts = [one + other for one, other in zip(total.counts, durations.counts, strict=True)]
        return total.cumulative()


def _memory_bytes() -> int | None:
    try:
        return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()
    except OSError:  # /proc is not mounted
        return None
