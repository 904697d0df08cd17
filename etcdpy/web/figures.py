"""The numbers of one member, most of them since its start. The browser computes rates and percentiles from the
differences between two answers."""

from __future__ import annotations

import resource
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from etcdpy import __version__
from etcdpy.cluster_service import ClusterService
from etcdpy.golang.json_values import Json
from etcdpy.histogram import REQUEST_BUCKETS, Histogram
from etcdpy.http.request import Request
from etcdpy.http.responses import Response, json_response
from etcdpy.monitoring.health import Health
from etcdpy.quota import Quota
from etcdpy.v2.api.counters import RequestCounters
from etcdpy.v2.store.store import Store

PATH: Final = "/etcdpy/figures"
"""The path on the peer port, for the other members."""

READS: Final = frozenset(("GET", "HEAD", "QGET"))


class Figures:
    """`fsyncs` are those of the write-ahead log."""

    def __init__(
        self,
        cluster: ClusterService,
        health: Health,
        store: Store,
        requests: RequestCounters,
        fsyncs: Histogram,
        quota: Quota,
    ) -> None:
        self._cluster = cluster
        self._health = health
        self._store = store
        self._requests = requests
        self._fsyncs = fsyncs
        self._quota = quota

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
            "seconds": time.monotonic(),
            "reads": self._durations(reads=True),
            "writes": self._durations(reads=False),
            "fsyncs": self._fsyncs.cumulative(),
            "bytes": self._quota.used_bytes(),
            "quota": self._quota.limit_bytes,
            "index": store.index,
            "watchers": store.hub.count,
            "memory": _memory_bytes(),
        }

    def _durations(self, *, reads: bool) -> Json:
        """The durations of successful requests."""
        total = Histogram(REQUEST_BUCKETS)
        for method, durations in self._requests.durations.items():
            if (method in READS) is reads:
                total.counts = [one + other for one, other in zip(total.counts, durations.counts, strict=True)]
        return total.cumulative()


def _memory_bytes() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()
