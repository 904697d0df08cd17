"""Each metric of the connections shows its own number, for each other member."""

from __future__ import annotations

import pytest

from cluster.members.membership import Member, Membership
from cluster.transport.stats import TransportStats
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.histogram import NETWORK_BUCKETS, Histogram
from etcdpy.server.monitoring.peer_metrics import PeerMetrics
from etcdpy.server.monitoring.probing import PeerProbes
from etcdpy.server.v2.store.store import Store
from tests.support.http_fakes import FakeNode


def test_a_connected_member_and_one_that_never_was() -> None:
    node, stats, probes = FakeNode(Store()), TransportStats(), PeerProbes()
    node.membership = Membership(1, [*node.membership.members, Member(7, "", ()), Member(8, "", (), is_learner=True)])
    traffic = stats.follower(7)
    traffic.sent_bytes, traffic.received_bytes, traffic.fail = 100, 20, 4
    traffic.disconnections = 2
    node.heartbeats_late, stats.heartbeats_dropped = 5, 6
    probes.clock_differences[7] = -1.5
    probes.round_trips.setdefault(7, Histogram(NETWORK_BUCKETS)).observe(0.25)
    families = PeerMetrics(ClusterService(node, lambda: 1.0), stats, probes).collect()
    shown = {family.name: [sample.value for sample in family.samples] for family in families}
    round_trips = shown.pop("etcd_network_peer_round_trip_time_seconds")
    half = len(round_trips) // 2
    assert (round_trips[:half][-2:], set(round_trips[half:])) == ([1, 0.25], {0})  # the count and the sum come last
    assert shown == {
        "etcd_network_active_peers": [1, 0],
        "etcd_network_known_peers": [1, 1, 1],
        "etcd_network_peer_sent_bytes": [100, 0],
        "etcd_network_peer_received_bytes": [20, 0],
        "etcd_network_peer_sent_failures": [4, 0],
        "etcd_network_disconnected_peers": [2, 0],
        "etcdpy_follower_lag_entries": [3],
        "etcdpy_clock_difference_seconds": [-1.5],
        "etcd_server_heartbeat_send_failures": [11],
    }


def test_the_labels_are_those_of_etcd_with_hexadecimal_ids(monkeypatch: pytest.MonkeyPatch) -> None:
    node, probes = FakeNode(Store()), PeerProbes()
    node.status = node.status._replace(lead=0xAB)
    node.membership = Membership(1, [*node.membership.members, Member(0xAB, "", ())])
    monkeypatch.setattr(node, "follower_lags", lambda: {0xAB: 3})
    probes.clock_differences[0xAB] = 0.0
    families = PeerMetrics(ClusterService(node, lambda: 1.0), TransportStats(), probes).collect()
    assert {family.name: family.samples[-1].labels for family in families} == {
        "etcd_network_active_peers": {"Local": "2e1259d415f2a040", "Remote": "ab"},
        "etcd_network_disconnected_peers": {"Local": "2e1259d415f2a040", "Remote": "ab"},
        "etcd_network_known_peers": {"Local": "2e1259d415f2a040", "Remote": "2e1259d415f2a040"},
        "etcd_network_peer_sent_bytes": {"To": "ab"},
        "etcd_network_peer_received_bytes": {"From": "ab"},
        "etcd_network_peer_sent_failures": {"To": "ab"},
        "etcd_network_peer_round_trip_time_seconds": {"To": "ab"},
        "etcdpy_follower_lag_entries": {"member": "ab"},
        "etcdpy_clock_difference_seconds": {"member": "ab"},
        "etcd_server_heartbeat_send_failures": {},
    }
