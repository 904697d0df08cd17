"""A lease keeps its key as long as its owner runs, and leaves the key of another client alone."""

from __future__ import annotations

import pytest

from etcdpy.client import Client, KeyNotFound, LeaseLost
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.threads import wait_for_refreshes
from tests.support.cluster import eventually


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_has_exactly_its_value_and_wakes_no_watcher(etcd: Client) -> None:
    watch = etcd.watch("/instances", recursive=True)
    with etcd.lease("/instances/a", "10.0.0.1:80", ttl=60) as lease:
        wait_for_refreshes(etcd, "/instances")
        assert lease.held
        assert etcd.get("/instances/a").value == "10.0.0.1:80"
    with pytest.raises(KeyNotFound):
        etcd.get("/instances/a")
    events = iter(watch)
    assert [next(events).action, next(events).action] == ["set", "compareAndDelete"]  # type: ignore[union-attr]


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_that_somebody_else_has_taken_stays_theirs(etcd: Client) -> None:
    lease = etcd.lease("/instance", "mine", ttl=60)
    lease.__enter__()
    etcd.set("/instance", "theirs")
    eventually(lambda: not lease.held, "loss of the lease")
    with pytest.raises(LeaseLost):
        lease.__exit__(None, None, None)
    assert etcd.get("/instance").value == "theirs"


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_survives_a_lost_answer(etcd: Client, unreliable: Client, relay: Relay) -> None:
    with unreliable.lease("/instances/a", "1", ttl=60) as lease:
        relay.lose_next_answer()
        wait_for_refreshes(etcd, "/instances")
        wait_for_refreshes(etcd, "/instances")
        assert lease.held
