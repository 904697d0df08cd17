"""The metrics of the connections to the other members (etcd 3.4: rafthttp/metrics.go). Each member has its values from
the start, also if it was never connected."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.registry import Collector

from cluster.transport.stats import FollowerStats, TransportStats
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.histogram import NETWORK_BUCKETS, Histogram
from etcdpy.server.monitoring.metrics import Family
from etcdpy.server.monitoring.probing import PeerProbes

_NO_TRAFFIC: Final = FollowerStats()
_NO_PROBES: Final = Histogram(NETWORK_BUCKETS)


class PeerMetrics(Collector):
    def __init__(self, cluster: ClusterService, stats: TransportStats, probes: PeerProbes) -> None:
        self._cluster = cluster
        self._stats = stats
        self._probes = probes

    def collect(self) -> Iterable[Family]:
        own_id = self._cluster.node.status.member_id
        others = [member.id for member in self._cluster.members if member.id != own_id]
        connected = GaugeMetricFamily("etcd_network_active_peers", "Connected members.", labels=["Local", "Remote"])
        versions = self._cluster.node.member_versions()
        for member_id in others:
            connected.add_metric([f"{own_id:x}", f"{member_id:x}"], int(versions.get(member_id) is not None))
        yield connected
        known = GaugeMetricFamily("etcd_network_known_peers", "All members, also this one.", labels=["Local", "Remote"])
        for member in self._cluster.members:
            known.add_metric([f"{own_id:x}", f"{member.id:x}"], 1)
        yield known
        yield from self._of_traffic(own_id, others)
        yield self._of_round_trips(others)
        yield from self._of_members()
        yield CounterMetricFamily(
            "etcd_server_heartbeat_send_failures",
            "Heartbeats that this member sent too late or not at all, as leader. Unlike in etcd, those for a member"
            " that is down count, too.",
            self._cluster.node.heartbeats_late + self._stats.heartbeats_dropped,
        )

    def _of_traffic(self, own_id: int, others: list[int]) -> Iterator[Family]:
        sent = CounterMetricFamily("etcd_network_peer_sent_bytes", "Bytes sent to members.", labels=["To"])
        received = CounterMetricFamily(
            "etcd_network_peer_received_bytes", "Bytes received from members.", labels=["From"]
        )
        failed = CounterMetricFamily(
            "etcd_network_peer_sent_failures", "Messages to members that were dropped.", labels=["To"]
        )
        lost = CounterMetricFamily(
            "etcd_network_disconnected_peers", "Times that a member's connection has ended.", labels=["Local", "Remote"]
        )
        for member_id in others:
            traffic = self._stats.followers.get(member_id, _NO_TRAFFIC)
            sent.add_metric([f"{member_id:x}"], traffic.sent_bytes)
            received.add_metric([f"{member_id:x}"], traffic.received_bytes)
            failed.add_metric([f"{member_id:x}"], traffic.fail)
            lost.add_metric([f"{own_id:x}", f"{member_id:x}"], traffic.disconnections)
        yield from (sent, received, failed, lost)

    def _of_round_trips(self, others: list[int]) -> Family:
        family = HistogramMetricFamily(
            "etcd_network_peer_round_trip_time_seconds", "Round-trip time between members.", labels=["To"]
        )
        for member_id in others:
            round_trips = self._probes.round_trips.get(member_id, _NO_PROBES)
            family.add_metric([f"{member_id:x}"], round_trips.cumulative(), round_trips.sum)
        return family

    def _of_members(self) -> Iterator[Family]:
        lag = GaugeMetricFamily(
            "etcdpy_follower_lag_entries",
            "On the leader: committed log entries that a member doesn't have yet.",
            labels=["member"],
        )
        for member_id, entries in self._cluster.node.follower_lags().items():
            lag.add_metric([f"{member_id:x}"], entries)
        yield lag
        clocks = GaugeMetricFamily(
            "etcdpy_clock_difference_seconds", "How far a member's clock is ahead of this one.", labels=["member"]
        )
        for member_id, seconds in self._probes.clock_differences.items():
            clocks.add_metric([f"{member_id:x}"], seconds)
        yield clocks
