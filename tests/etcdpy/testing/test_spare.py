"""The members that start before their tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from etcdpy.testing import Cluster, spare
from etcdpy.testing.cluster import running


def test_a_member_that_fails_to_start_fails_only_one_test(monkeypatch: pytest.MonkeyPatch) -> None:
    started: Iterator[Cluster | RuntimeError] = iter([RuntimeError("no memory"), Cluster(), Cluster()])

    def start() -> Cluster:
        cluster = next(started)
        if isinstance(cluster, RuntimeError):
            raise cluster
        return cluster

    monkeypatch.setattr(spare, "_start_unnoticed", start)
    with spare.Spares() as spares:
        with pytest.raises(RuntimeError, match="no memory"), spares.take():
            pass
        with spares.take() as cluster:
            assert cluster.members


def test_a_failed_test_does_not_show_the_log_of_the_next_member_and_both_members_end() -> None:
    with spare.Spares() as spares:
        with spares.take() as cluster:
            unused = spares._next.result()
            assert cluster in running
            assert unused not in running
        assert (cluster.members[0].is_running, unused.members[0].is_running) == (False, True)
    assert not unused.members[0].is_running
