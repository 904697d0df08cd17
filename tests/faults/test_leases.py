"""A client that renews in time keeps its lease: with bulk load on slow links, with a disk that hangs, and after a
restart. And slow commands don't keep a leader whose disk hangs."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.testing.network import find_server
from tests.support import hanging_disk
from tests.support.cluster import Cluster, catch_up, eventually
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.v3 import ADMINISTRATOR, call

LEASE = 7


def keep_alive(client, is_over):
    """Renews twice a second. Returns the maximum latency."""
    stream, slowest = client.stream("LeaseKeepAlive"), 0.0
    while not is_over():
        begun = time.monotonic()
        stream.send({"ID": LEASE})
        assert stream.receive().get("TTL"), "the lease has ended"
        slowest = max(slowest, time.monotonic() - begun)
        time.sleep(0.5)
    stream.cancel()
    return slowest


@pytest.mark.parametrize("bulk_at", ["leader", "follower"])
def test_a_lease_outlives_bulk_puts_on_slow_links(bulk_at):
    try:
        find_server()
    except FileNotFoundError as missing:
        pytest.skip(str(missing))

    async def limit(toxiproxy):
        for proxy in (await toxiproxy.proxies()).values():
            await proxy.add("bandwidth", stream="upstream", rate=3000)

    with Cluster(toxiproxy=True) as cluster, ThreadPoolExecutor(400) as pool:
        cluster.network.run(limit)
        leader, follower = cluster.leader, cluster.followers[0]
        bulk_url = (leader if bulk_at == "leader" else follower).endpoint
        with GrpcClient(follower.endpoint) as holder, GrpcClient(bulk_url) as bulk:
            holder.call("LeaseGrant", {"ID": LEASE, "TTL": 2})
            puts = [pool.submit(bulk.call, "Put", {"key": b"bulk", "value": bytes(30_000)}) for _ in range(400)]
            assert keep_alive(holder, lambda: all(put.done() for put in puts)) < 1
        assert [put.exception() for put in puts] == [None] * len(puts)
        assert cluster.leader is leader


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_lease_outlives_the_hanging_disk_of_the_member_that_renews_it(role):
    """Users change meanwhile, so the member is behind. It confirms renewals on a stream that opens during the hang."""
    with Cluster(start=False) as cluster:
        hanging_disk.prepare(cluster)
        cluster.start()
        leader = cluster.leader
        member = leader if role == "leader" else cluster.followers[0]
        for path, message in ADMINISTRATOR:
            call(leader, path, message)
        token = call(leader, "auth/authenticate", {"name": "root", "password": "other"})["token"]
        catch_up(cluster)
        with GrpcClient(leader.endpoint, token) as admin, GrpcClient(member.endpoint, token) as holder:
            admin.call("LeaseGrant", {"ID": LEASE, "TTL": 3})
            admin.call("Put", {"key": b"lock", "lease": LEASE})
            with hanging_disk.hanging(cluster, member):
                if role == "follower":
                    admin.call("Put", {"key": b"a"})
                    admin.call("RoleAdd", {"name": "new"})
                ends = time.monotonic() + 6
                assert keep_alive(holder, lambda: time.monotonic() > ends) < (1 if role == "follower" else 4)
            assert admin.call("Range", {"key": b"lock"})["count"] == 1


def test_a_member_that_is_behind_confirms_no_renewal_for_a_login_that_has_ended():
    with Cluster(start=False) as cluster:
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


def test_a_lease_has_its_whole_ttl_after_a_restart_but_only_once():
    def remaining():
        return int(call(member, "lease/timetolive", {"ID": LEASE}).get("TTL", 0))

    with Cluster(1) as cluster:
        member = cluster.leader
        call(member, "lease/grant", {"ID": LEASE, "TTL": 60})
        for is_first in (True, False):
            eventually(lambda: remaining() < 57, "three seconds")
            member.kill()
            cluster.start()
            assert (remaining() >= 58) == is_first


def is_alive(member):
    return call(member, "lease/timetolive", {"ID": LEASE}).get("TTL") != "-1"


def seconds_until_its_end(member):
    begun = time.monotonic()
    eventually(lambda: not is_alive(member), "the end of the lease")
    return time.monotonic() - begun


@pytest.mark.parametrize("size", [1, 3])
def test_a_lease_outlives_a_planned_stop_after_an_election(size):
    with Cluster(size) as cluster:
        call(cluster.leader, "lease/grant", {"ID": LEASE, "TTL": 4})
        if size == 1:
            cluster.leader.stop()
            cluster.start()
        for member in [cluster.leader, *cluster.followers]:
            member.stop()
        time.sleep(4)  # the outage
        cluster.start()
        assert 1.5 < seconds_until_its_end(cluster.leader) < 6


@pytest.mark.parametrize(("size", "role"), [(1, "leader"), (3, "leader"), (3, "follower")])
def test_a_lease_lives_as_long_as_the_response_to_a_slow_grant_says(size, role):
    with Cluster(size, start=False) as cluster, ThreadPoolExecutor(1) as pool:
        hanging_disk.prepare(cluster)
        cluster.start()
        member = cluster.leader if role == "leader" else cluster.followers[0]
        call(member, "kv/put", {"key": "YQ=="})
        with hanging_disk.hanging(cluster, member):
            grant = pool.submit(call, member, "lease/grant", {"ID": LEASE, "TTL": 2})
            time.sleep(2.5)  # the fsync
        assert grant.result()["TTL"] == "2"
        assert 1.8 < seconds_until_its_end(member) < 4


def test_a_leader_whose_disk_hangs_is_replaced_although_many_clients_delete_the_same_keys():
    with Cluster(start=False) as cluster, contextlib.ExitStack() as stack:
        hanging_disk.prepare(cluster)
        cluster.start()
        leader, followers = cluster.leader, cluster.followers
        with GrpcClient(leader.endpoint) as client:
            for first in range(0, 100_000, 125):
                puts = [{"request_put": {"key": b"k%d" % number}} for number in range(first, first + 125)]
                client.call("Txn", {"success": puts})
        connections = [stack.enter_context(contextlib.closing(leader.connection())) for _ in range(40)]
        for connection in connections:
            connection.request("POST", "/v3/kv/range", '{"key": "YQ=="}')
            connection.getresponse().read()
        with hanging_disk.hanging(cluster, leader):
            leader.pause()  # so that it gets all requests at once
            for connection in connections:
                connection.request("POST", "/v3/kv/deleterange", '{"key": "aw==", "range_end": "bA=="}')
            leader.resume()
            eventually(lambda: any(follower.leads() for follower in followers), "a new leader", seconds=7)
