"""The metrics of the v2 API and its store, with etcd's names (etcd 3.4: etcdserver/api/v2http/metrics.go,
api/v2store/metrics.go, mvcc/metrics.go).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.registry import Collector

from etcdpy.server.quota import Quota
from etcdpy.server.v2.api.counters import RequestCounters
from etcdpy.server.v2.store.store import Store

_READS: Final = {"gets": "get"}
_WRITES: Final = {
    "sets": "set",
    "create": "create",
    "update": "update",
    "delete": "delete",
    "compareAndSwap": "compareAndSwap",
    "compareAndDelete": "compareAndDelete",
}


class V2Metrics(Collector):
    """`now_ns` returns the cluster's time, `quota` the size of all stores."""

    def __init__(self, store: Store, requests: RequestCounters, now_ns: Callable[[], int], quota: Quota) -> None:
        self._store = store
        self._requests = requests
        self._now_ns = now_ns
        self._quota = quota

    def collect(self) -> Iterable[CounterMetricFamily | GaugeMetricFamily | HistogramMetricFamily]:
        yield from self._of_requests()
        yield from self._of_actions()
        yield from self._of_store()

    def _of_requests(self) -> Iterator[CounterMetricFamily | HistogramMetricFamily]:
        requests = self._requests
        received = CounterMetricFamily(
            "etcd_http_received", "Requests for v2 keys that have arrived.", labels=["method"]
        )
        for method, count in requests.received.items():
            received.add_metric([method], count)
        failed = CounterMetricFamily(
            "etcd_http_failed", "Requests for v2 keys that have failed.", labels=["method", "code"]
        )
        for (method, status), count in requests.failed.items():
            failed.add_metric([method, str(status)], count)
        durations = HistogramMetricFamily(
            "etcd_http_successful_duration_seconds", "Latency of successful requests.", labels=["method"]
        )
        for method, histogram in requests.durations.items():
            durations.add_metric([method], histogram.cumulative(), histogram.sum)
        yield from (received, failed, durations)

    def _of_actions(self) -> Iterator[CounterMetricFamily | GaugeMetricFamily]:
        counts = self._store.statistics()
        for what, kinds in (("reads", _READS), ("writes", _WRITES)):
            family = CounterMetricFamily(
                f"etcd_debugging_store_{what}", f"Number of {what} by action, local to this member.", labels=["action"]
            )
            for kind, action in kinds.items():
                family.add_metric([action], counts[f"{kind}Success"])
            yield family
        yield CounterMetricFamily("etcd_debugging_store_expires", "Number of expired keys.", counts["expireCount"])
        yield CounterMetricFamily(
            "etcd_debugging_store_watch_requests", "Number of incoming watches.", self._requests.watches
        )
        yield GaugeMetricFamily("etcd_debugging_store_watchers", "Count of current watchers.", counts["watchers"])

    def _of_store(self) -> Iterator[GaugeMetricFamily]:
        size = self._quota.used_bytes()
        yield GaugeMetricFamily(
            "etcd_mvcc_db_total_size_in_bytes", "Size of both stores (dbSize), which the quota limits.", size
        )
        yield GaugeMetricFamily(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Always equal to dbSize, because there is no database file.",
            size,
        )
        yield GaugeMetricFamily(
            "etcd_server_quota_backend_bytes", "The quota: the maximum size of both stores.", self._quota.limit_bytes
        )
        deadline = self._store.next_deadline_ns()
        lag_ns = 0 if deadline is None else max(self._now_ns() - deadline, 0)
        yield GaugeMetricFamily(
            "etcdpy_expiry_lag_seconds", "How long ago the TTL of the most overdue v2 key ended.", lag_ns / 1e9
        )
