"""Version 0.1 lacks the path by which `member rebuild` tells etcdpy from etcd."""

import pytest

from tests.faults.test_rebuild import rebuild
from tests.faults.test_rolling_upgrade import previous, use
from tests.support.cluster import Cluster

__all__ = ["previous"]


@pytest.mark.parametrize("release", ["0.1.0"])
def test_a_cluster_of_the_first_release_is_not_taken_for_etcd(previous):
    with Cluster(start=False) as cluster:
        for member in cluster.members:
            use(member, previous)
        cluster.start()
        victim, *others = cluster.members
        victim.stop()
        done = rebuild(victim, others, "--name", victim.name)
        assert "added as new member" in done.stdout, done.stderr
