"""Clusters for other people's tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from etcdpy.client import Client, Unavailable
from etcdpy.testing import Cluster
from etcdpy.testing.cluster import logs_of_failures


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(members=3) as cluster:
        yield cluster


def test_a_killed_leader_is_replaced_and_comes_back(cluster: Cluster) -> None:
    with cluster.client() as etcd:
        etcd.set("/a", "1")
        leader = cluster.leader
        leader.kill()
        assert not leader.is_running
        assert cluster.leader is not leader
        assert etcd.get("/a", quorum=True).value == "1"
        leader.restart()
        assert leader.pid
        assert leader.log.read_text().count("member started") == 2


def test_a_paused_member_does_not_answer_until_it_goes_on(cluster: Cluster) -> None:
    member = cluster.members[0]
    member.pause()
    with Client(member.endpoint, timeout=0.3) as etcd, pytest.raises(Unavailable):
        etcd.get("/")
    member.resume()
    member.wait_until_healthy()


def test_a_cluster_with_tls() -> None:
    with Cluster(tls=True) as cluster, cluster.client() as etcd:
        assert cluster.endpoints[0].startswith("https://")
        assert cluster.ca is not None
        etcd.set("/a", "1")


def test_a_member_that_can_not_start_shows_why() -> None:
    with pytest.raises(RuntimeError, match="nonsense"), Cluster(flags=["--nonsense=1"]):
        pass
    name, log = logs_of_failures.pop()  # pytest would show it if this test failed
    assert name == "m1"
    assert "nonsense" in log


@pytest.mark.parametrize("members", [0, -1])
def test_a_cluster_without_members(members: int) -> None:
    with pytest.raises(ValueError, match="members"):
        Cluster(members)


def test_a_paused_member_can_be_stopped_cleanly() -> None:
    with Cluster() as cluster:
        cluster.members[0].pause()
        assert cluster.members[0].stop() == 0


def test_nothing_is_left_after_the_block() -> None:
    with Cluster() as cluster:
        pass
    assert (cluster.members[0].is_running, cluster.directory.exists()) == (False, False)
