"""Causes the situation of each alert in `examples/prometheus/alerts.yml`, and sees a real Prometheus fire it.

Expressions and thresholds are unchanged. `tests/programs/test_prometheus.py` has the quick situations, and tests `for`.
"""

import asyncio
import random
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from etcdpy.base.protocol.methods import PUT
from etcdpy.server.v3.grpc import codec
from etcdpy.testing.process import Process
from tests.faults.test_clocks import FAKETIME
from tests.faults.test_different_data import previous, release, upgraded
from tests.faults.test_small_volume import on_volumes
from tests.support import hanging_disk
from tests.support.certificates import Authority
from tests.support.cluster import HOST, STEADY, Cluster, eventually, reserved_ports
from tests.support.fake_docker import FakeDocker
from tests.support.follow import Follow
from tests.support.forking import ETCDPYCTL
from tests.support.grpc_client import GrpcClient
from tests.support.loop_disk import why_impossible
from tests.support.prometheus import needs_prometheus, scraping
from tests.support.v3 import Refused, call

__all__ = ["previous", "release", "upgraded"]

pytestmark = [pytest.mark.long, pytest.mark.timeout(300), needs_prometheus]


def test_writes_that_succeed_only_after_their_clients_have_given_up():
    with Cluster(2, flags=["--election-timeout=5000"]) as cluster, scraping(cluster) as prometheus:
        leader, (follower,) = cluster.leader, cluster.followers

        def write_during_a_pause():
            follower.pause()
            with GrpcClient(leader.endpoint) as client:
                put, request = client.channel.unary_unary(PUT.path), codec.encode(PUT.request, {"key": b"a"})
                puts = [put.future(request, timeout=1.5) for _ in range(1000)]
                with pytest.raises(TimeoutError):
                    leader.request("PUT", "/v2/keys/a", seconds=1)
                assert all(one.exception() for one in puts)
            follower.resume()
            leader.wait_until_healthy()

        prometheus.expect(
            "etcdHighNumberOfFailedGRPCRequests",
            "etcdHighNumberOfFailedHTTPRequests",
            "etcdHighNumberOfFailedProposals",
            cause=write_during_a_pause,
        )


def test_a_disk_that_is_slow_and_then_hangs():
    with Cluster(1, start=False) as cluster:
        hanging_disk.prepare(cluster)
        cluster.start()
        member = cluster.leader

        def write_slowly():
            with ThreadPoolExecutor() as threads, hanging_disk.hanging(cluster, member):
                threads.submit(member.put, "/a")
                threads.submit(call, member, "kv/put", {"key": "a"})
                time.sleep(1.5)

        with scraping(cluster) as prometheus:
            prometheus.expect(
                "etcdHighFsyncDurations", "etcdGRPCRequestsSlow", "etcdHTTPRequestsSlow", cause=write_slowly
            )
            assert "etcdHighFsyncDurations" in prometheus.firing("warning") & prometheus.firing("critical")
            member.put("/a", ttl="2")
            with hanging_disk.hanging(cluster, member):
                prometheus.expect("etcdpyExpiryLate", "etcdpyDiskSlow", "etcdpyDiskStalled")


def test_leaders_that_change_and_a_follower_that_stalls():
    with Cluster(3, flags=[STEADY, "--unsafe-no-fsync"]) as cluster, scraping(cluster) as prometheus:
        for _ in range(5):
            target = call(cluster.followers[0], "maintenance/status", {})["header"]["member_id"]
            call(cluster.leader, "maintenance/transfer-leadership", {"targetID": target})
        prometheus.expect("etcdHighNumberOfLeaderChanges")
        leader, follower = cluster.leader, cluster.followers[0]
        lengths = random.Random(1)

        def stall():
            """With equal lengths, each of the regular probes can arrive just at the end of a stall."""
            follower.pause()
            time.sleep(lengths.uniform(0.7, 1.3))
            follower.resume()

        prometheus.expect("etcdpyMemberBusy", "etcdMemberCommunicationSlow", cause=stall)
        follower.pause()
        with GrpcClient(leader.endpoint) as client:
            for _ in range(5001):
                client.call("Put", {"key": b"a"})
        prometheus.expect("etcdpyFollowerBehind")


@pytest.mark.skipif(not FAKETIME, reason="no libfaketime (apt-get install faketime)")
def test_a_wrong_clock():
    with Cluster(2, start=False) as cluster:
        ahead = {"LD_PRELOAD": str(FAKETIME[0]), "FAKETIME": "+10", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        cluster.members[0].environment |= ahead
        cluster.start()
        with scraping(cluster) as prometheus:
            prometheus.expect("etcdpyClocksDiffer")


def test_a_store_that_fills():
    with Cluster(1, flags=["--quota-backend-bytes=2000000"]) as cluster, scraping(cluster) as prometheus:

        def write():
            with suppress(Refused):
                call(cluster.leader, "kv/put", {"key": "a", "value": "x" * 50_000})

        prometheus.expect("etcdExcessiveDatabaseGrowth", "etcdDatabaseQuotaLowSpace", cause=write)


def test_a_certificate_on_its_last_day(tmp_path):
    certificate, key = Authority(tmp_path).issue("peer", days=1).files
    with Cluster(1, tls=True, start=False) as cluster:
        cluster.members[0].command += [f"--peer-cert-file={certificate}", f"--peer-key-file={key}"]
        cluster.start()
        with scraping(cluster) as prometheus:
            prometheus.expect("etcdpyCertificateExpires")
            assert prometheus.has_data(f'ALERTS{{file="{certificate}"}}')


@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_a_small_disk():
    with on_volumes(256) as (cluster, _):
        cluster.start()
        with scraping(cluster) as prometheus:
            prometheus.expect("etcdpyDiskAlmostFull")


def test_members_with_different_data(upgraded):
    with scraping(upgraded) as prometheus:
        prometheus.expect("etcdpyDataCorrupt")


def test_a_backup_with_an_endpoint_of_another_cluster_that_then_ends(tmp_path):
    with (
        Cluster(1) as cluster,
        Cluster(1) as other,
        reserved_ports(1) as (port,),
        Follow(cluster.endpoints + other.endpoints, tmp_path, f"--metrics-listen={HOST}:{port}") as follow,
        scraping(cluster, backup=port) as prometheus,
    ):
        prometheus.expect("etcdpyBackupForeignEndpoint")
        follow.kill()
        prometheus.expect("etcdpyBackupBehind")


def test_a_backup_whose_cluster_loses_its_data_and_then_ends(tmp_path):
    with (
        Cluster(1) as cluster,
        reserved_ports(1) as (port,),
        Follow(cluster.endpoints, tmp_path, f"--metrics-listen={HOST}:{port}") as follow,
        scraping(cluster, backup=port) as prometheus,
    ):
        follow.catch_up()
        cluster.kill()
        shutil.rmtree(cluster.members[0].data_dir)
        cluster.start()
        prometheus.expect("etcdpyBackupSeveralHistories")
        cluster.kill()
        prometheus.expect("etcdpyBackupBehind")
        assert follow.is_running


def test_a_registrar_that_loses_the_store_and_then_ends(tmp_path):
    socket, registrar = tmp_path / "docker", Process("registrar", tmp_path)
    registrar.environment["DOCKER_HOST"] = f"unix://{socket}"

    def scenario():
        with Cluster(1) as cluster, reserved_ports(1) as (port,):
            flags = [f"--ip={HOST}", "--ttl=3", f"--metrics-listen={HOST}:{port}"]
            registrar.command = [ETCDPYCTL, "registrar", *flags, f"etcd://{HOST}:{cluster.leader.port}/services"]
            registrar.start()
            with scraping(cluster, registrar=port) as prometheus:
                eventually(lambda: prometheus.has_data("etcdpy_registrar_ready == 1"), "ready registrar")
                cluster.kill()
                prometheus.expect("etcdpyRegistrarNotReady")
                registrar.kill()
                prometheus.expect("etcdpyRegistrarDown")

    async def with_docker():
        docker = FakeDocker({"a": "running"})
        server = await docker.serve(socket)
        try:
            await asyncio.to_thread(scenario)
        finally:
            registrar.kill()
            docker.end()
            await server.cleanup()

    asyncio.run(with_docker())
