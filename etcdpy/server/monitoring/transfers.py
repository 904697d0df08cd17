"""The snapshots that this member sends to other members, and receives from them (etcd 3.7: rafthttp/metrics.go)."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.histogram import TRANSFER_BUCKETS, Histogram


class _Counted:
    """`durations` are those of the transfers that have succeeded."""

    def __init__(self) -> None:
        self.running = self.failed = 0
        self.durations = Histogram(TRANSFER_BUCKETS)

    def end(self, begun: float, has_succeeded: bool) -> None:
        self.running -= 1
        if has_succeeded:
            self.durations.observe(time.monotonic() - begun)
        else:
            self.failed += 1


class Transfers:
    """Counts them by way ("send" or "receive") and by the other member."""

    def __init__(self) -> None:
        self._counted: dict[tuple[str, int], _Counted] = {}

    def of(self, way: str, member_id: int) -> _Counted:
        return self._counted.setdefault((way, member_id), _Counted())

    def begin(self, way: str, member_id: int) -> Callable[[bool], None]:
        """See `TransportStats.begin_transfer`."""
        counted = self.of(way, member_id)
        counted.running += 1
        return partial(counted.end, time.monotonic())

    def forget(self, removed: Collection[int]) -> None:
        self._counted = {key: counted for key, counted in self._counted.items() if key[1] not in removed}


class TransferMetrics(Collector):
    """Each other member has its values from the start, so that `rate` sees the first failure."""

    def __init__(self, cluster: ClusterService, transfers: Transfers) -> None:
        self._cluster = cluster
        self._transfers = transfers

    def collect(self) -> Iterable[Metric]:
        self._transfers.forget(self._cluster.node.membership.removed)
        yield from self._of_way("send", "To", "to other members")
        yield from self._of_way("receive", "From", "from other members")

    def _of_way(self, way: str, label: str, whom: str) -> Iterator[Metric]:
        name, text, labels = f"etcd_network_snapshot_{way}", f"transfers of a snapshot {whom}", [label]
        succeeded = CounterMetricFamily(f"{name}_success", f"Successful {text}.", labels=labels)
        failed = CounterMetricFamily(f"{name}_failures", f"Failed {text}.", labels=labels)
        running = GaugeMetricFamily(f"{name}_inflights_total", f"Running {text}.", labels=labels)
        durations = HistogramMetricFamily(
            f"{name}_total_duration_seconds", f"Duration of successful {text}.", labels=labels
        )
        for member in self._cluster.members:
            if member.id != self._cluster.node.status.member_id:
                counted, peer = self._transfers.of(way, member.id), [f"{member.id:x}"]
                succeeded.add_metric(peer, sum(counted.durations.counts))
                failed.add_metric(peer, counted.failed)
                running.add_metric(peer, counted.running)
                durations.add_metric(peer, counted.durations.cumulative(), counted.durations.sum)
        yield from (succeeded, failed, running, durations)
