"""A client that renews in time keeps its lease: with bulk load on slow links, with a disk that hangs, and after a
restart. How long its renewals may take is checked by `tests/jepsen/delays.py`."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.jepsen import delays
from tests.jepsen.delays import LEASE
from tests.support import hanging_disk
from tests.support.cluster import Cluster, eventually
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.v3 import ADMINISTRATOR, call

PATIENT = "--election-timeout=5000"
"""A process of a busy machine stands still for less, so the leader stays, and requests have 15 s."""


@pytest.mark.usefixtures("needs_toxiproxy")
@pytest.mark.parametrize("bulk_at", ["leader", "follower"])
def test_renewals_overtake_bulk_puts_on_slow_links(bulk_at):
    """If the first one waited behind the puts, it would be the only one."""
    assert len(delays.renewals_beside_bulk_puts(bulk_at, ttl=600, flags=[PATIENT])) > 2


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_member_confirms_renewals_while_its_disk_hangs(role):
    assert len(delays.renewals_beside_a_hanging_disk(role, ttl=600, count=3)) == 3


def test_a_member_that_is_behind_confirms_no_renewal_for_a_login_that_has_ended():
    with Cluster(flags=[PATIENT], start=False) as cluster:
        hanging_disk.prepare(cluster)
        cluster.start()
        leader, follower = cluster.leader, cluster.followers[0]
        for path, message in ADMINISTRATOR:
            call(leader, path, message)
        token = call(leader, "auth/authenticate", {"name": "root", "password": "other"})["token"]
        with GrpcClient(leader.endpoint, token) as admin, GrpcClient(follower.endpoint, token) as holder:
            admin.call("LeaseGrant", {"ID": LEASE, "TTL": 60})
            stream = holder.stream("LeaseKeepAlive", {"ID": LEASE})
            assert stream.receive()["TTL"] == 60
            with hanging_disk.hanging(cluster, follower):
                admin.call("UserChangePassword", {"name": "root", "password": "new"})
                stream.send({"ID": LEASE})
                time.sleep(0.5)  # in which a wrong confirmation would be sent
            with pytest.raises(GrpcError, match="invalid auth token"):
                stream.receive()


def remaining(member):
    return int(call(member, "lease/timetolive", {"ID": LEASE}).get("TTL", 0))


def test_a_lease_has_its_whole_ttl_after_a_restart_but_only_once():
    """The second restart gives back only the time since the leader's last report in the log."""

    def restart_after(seconds):
        eventually(lambda: remaining(member) < 600 - seconds, f"{seconds} seconds")
        member.kill()
        begun = time.monotonic()
        cluster.start()
        return begun

    with Cluster(1) as cluster:
        member = cluster.leader
        call(member, "lease/grant", {"ID": LEASE, "TTL": 600})
        begun = restart_after(3)
        assert remaining(member) >= 599 - (time.monotonic() - begun)
        restart_after(6)
        assert remaining(member) < 598


@pytest.mark.parametrize("size", [1, 3])
def test_a_planned_stop_after_an_election_costs_a_lease_no_time(size):
    with Cluster(size) as cluster:
        begun = time.monotonic()
        call(cluster.leader, "lease/grant", {"ID": LEASE, "TTL": 600})
        if size == 1:
            cluster.leader.stop()
            cluster.start()
        leader = cluster.leader
        for member in sorted(cluster.members, key=lambda member: member is not leader):
            member.stop()
        time.sleep(outage := 4)
        cluster.start()
        assert 600 >= remaining(cluster.leader) >= 599 - (time.monotonic() - begun - outage)


@pytest.mark.parametrize(("size", "role"), [(1, "leader"), (3, "leader"), (3, "follower")])
def test_a_lease_lives_as_long_as_the_response_to_a_slow_grant_says(size, role):
    with Cluster(size, start=False) as cluster, ThreadPoolExecutor(1) as pool:
        hanging_disk.prepare(cluster)
        cluster.start()
        member = cluster.leader if role == "leader" else cluster.followers[0]
        call(member, "kv/put", {"key": "YQ=="})
        leader, followers = cluster.leader, cluster.followers
        with ExitStack() as hangs:
            for slow in cluster.members if role == "leader" else [member]:
                hangs.enter_context(hanging_disk.hanging(cluster, slow))
            if role == "follower":  # in a new term, it waits for its own disk
                target = call(followers[1], "maintenance/status", {})["header"]["member_id"]
                call(leader, "maintenance/transfer-leadership", {"targetID": target})
            grant = pool.submit(call, member, "lease/grant", {"ID": LEASE, "TTL": 3})
            time.sleep(3.2)  # the fsync
            before_response = time.monotonic()
            assert not grant.done()
        assert grant.result()["TTL"] == "3"
        eventually(lambda: remaining(member) == -1, "the end of the lease")
        assert time.monotonic() - before_response > 2.8
