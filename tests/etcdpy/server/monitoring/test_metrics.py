"""Each metric of the member shows its own number."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.disk.disk_status import DiskStatus, Reason
from cluster.members.membership import Membership
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.monitoring.event_loop import EventLoopLag
from etcdpy.server.monitoring.metrics import MemberMetrics
from etcdpy.server.monitoring.sources import Sources
from etcdpy.server.v2.store.store import Store
from raft.messages import Role
from tests.support.http_fakes import FakeNode


def values(node: FakeNode, sources: Sources) -> dict[str, float]:
    families = MemberMetrics(ClusterService(node, lambda: 1.0), sources).collect()
    return {sample.name: sample.value for family in families for sample in family.samples}


@pytest.mark.parametrize("reason", [None, *Reason])
def test_each_refusal_for_lack_of_space_is_shown(reason):
    node = FakeNode(Store())
    node.disk = DiskStatus(reason)
    assert values(node, Sources())["etcdpy_disk_full"] == (reason not in (None, Reason.REPAIR_FAILED))


def test_a_follower_that_is_behind() -> None:
    node = FakeNode(Store())
    node.status = node.status._replace(role=Role.FOLLOWER, lead=7, raft_index=9, applied_index=6)
    node.proposals_pending, node.proposals_failed, node.leader_changes = 2, 3, 4
    expected = {
        "has_leader": 1,
        "is_leader": 0,
        "proposals_committed_total": 9,
        "proposals_applied_total": 6,
        "proposals_pending": 2,
        "proposals_failed_total": 3,
        "leader_changes_seen_total": 4,
    }
    shown = values(node, Sources())
    for name, value in expected.items():
        assert shown[f"etcd_server_{name}"] == value, name


def test_the_sizes_of_the_log_and_the_snapshots_are_those_of_all_their_files(tmp_path: Path) -> None:
    sources = Sources(log_directory=f"{tmp_path}/wal", snapshot_directory=f"{tmp_path}/snap")
    for name, size in (("wal/1", 100), ("wal/2", 20), ("snap/1", 3)):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(bytes(size))
        sources.disk_usage.measure()
    shown = values(FakeNode(Store()), sources)
    assert (shown["etcdpy_log_size_bytes"], shown["etcdpy_snapshots_size_bytes"]) == (120, 3)
    assert shown["etcdpy_disk_free_bytes"] == sources.disk_usage.free_bytes > 0


def test_all_fsyncs_are_measured_and_a_slow_one_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    sources = Sources()
    for seconds in (0.05, 0.5):
        sources.log_synced(seconds)
    assert [vars(line)["fields"] for line in caplog.records] == [{"took": "0.500s", "expected": "0.1s"}]
    assert values(FakeNode(Store()), sources)["etcd_disk_wal_fsync_duration_seconds_sum"] == pytest.approx(0.55)


def test_a_member_without_a_leader() -> None:
    node = FakeNode(Store())
    node.status = node.status._replace(role=Role.FOLLOWER, lead=0)
    assert values(node, Sources())["etcd_server_has_leader"] == 0


def test_a_member_that_is_not_connected_has_no_version() -> None:
    families = MemberMetrics(ClusterService(FakeNode(Store()), lambda: 1.0), Sources()).collect()
    (versions,) = (family for family in families if family.name == "etcdpy_member_version")
    assert [sample.labels["member"] for sample in versions.samples] == ["2e1259d415f2a040", "7"]


def test_fsyncs_of_snapshots_and_written_bytes_have_their_own_metrics() -> None:
    sources = Sources()
    sources.snapshot_fsyncs.observe(0.25)
    sources.log_bytes = lambda: 512
    shown = values(FakeNode(Store()), sources)
    assert (shown["etcd_snap_fsync_duration_seconds_sum"], shown["etcd_disk_wal_write_bytes_total"]) == (0.25, 512)


@pytest.mark.parametrize("is_learner", [False, True])
def test_a_member_shows_whether_it_is_a_learner(is_learner: bool) -> None:
    node = FakeNode(Store())
    node.membership = Membership(1, [node.membership.members[0]._replace(is_learner=is_learner)])
    assert values(node, Sources())["etcd_server_is_learner"] == is_learner


def test_the_lag_of_the_event_loop_and_the_expiry_of_each_certificate_are_shown() -> None:
    sources = Sources(certificates=lambda: {"a.pem": 10.0, "b.pem": 20.0})
    sources.event_loop = EventLoopLag(1.0, iter((0.0, 0.0, 1.125)).__next__)
    for _ in range(2):
        sources.event_loop.check()
    families = MemberMetrics(ClusterService(FakeNode(Store()), lambda: 1.0), sources).collect()
    shown = {family.name: [(sample.labels, sample.value) for sample in family.samples] for family in families}
    assert shown["etcdpy_event_loop_lag_seconds"] == [({}, 0.125)]
    assert shown["etcdpy_certificate_expiry_timestamp_seconds"] == [({"file": "a.pem"}, 10), ({"file": "b.pem"}, 20)]


def test_a_follower_shows_its_own_id_and_the_version_of_the_cluster() -> None:
    node = FakeNode(Store())
    node.status, node.cluster_version = node.status._replace(member_id=0xAB), "0.1.0"
    families = MemberMetrics(ClusterService(node, lambda: 1.0), Sources()).collect()
    labels = {sample.name: sample.labels for family in families for sample in family.samples}
    assert (labels["etcd_server_id"], labels["etcdpy_cluster_version"]) == ({"server_id": "ab"}, {"version": "0.1.0"})
