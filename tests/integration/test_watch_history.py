"""`--watch-history`: how far a watch can go back."""

from __future__ import annotations

import pytest

from etcdpy.testing import Cluster


@pytest.mark.long
@pytest.mark.parametrize(("flags", "kept"), [([], 1000), (["--watch-history=1100"], 1100)])
def test_the_oldest_event_that_a_watch_can_get(flags: list[str], kept: int) -> None:
    with Cluster(flags=[*flags, "--unsafe-no-fsync"]) as cluster, cluster.client() as etcd:
        first = etcd.set("/quiet", "").node.modified_index
        for _ in range(kept - 1):
            etcd.set("/busy", "")
        (member,) = cluster.members
        watch = f"/v2/keys/quiet?wait=true&waitIndex={first}"
        assert member.ask(watch)["node"]["modifiedIndex"] == first
        etcd.set("/busy", "")
        assert member.ask(watch) is None
