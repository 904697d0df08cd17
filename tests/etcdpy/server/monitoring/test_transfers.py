"""Transfers of snapshots are counted by way and by member."""

from cluster.members.membership import Member, Membership
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.monitoring.transfers import TransferMetrics, Transfers
from etcdpy.server.v2.store.store import Store
from tests.support.http_fakes import FakeNode


def test_a_transfer_is_under_way_until_it_succeeds_or_fails():
    node, transfers = FakeNode(Store()), Transfers()
    node.membership = Membership(1, [*node.membership.members, Member(0xA, "", ()), Member(0xB, "", ())])
    transfers.begin("send", 0xA)(False)
    transfers.begin("send", 0xA)
    transfers.begin("receive", 0xB)(True)
    families = TransferMetrics(ClusterService(node, lambda: 1.0), transfers).collect()
    shown = {
        (sample.name.removeprefix("etcd_network_snapshot_"), *sample.labels.items()): sample.value
        for family in families
        for sample in family.samples
        if sample.value and not sample.name.endswith(("_bucket", "_sum"))
    }
    assert shown == {
        ("send_failures_total", ("To", "a")): 1,
        ("send_inflights_total", ("To", "a")): 1,
        ("receive_success_total", ("From", "b")): 1,
        ("receive_total_duration_seconds_count", ("From", "b")): 1,
    }
