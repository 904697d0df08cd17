"""`etcdpyctl bench` against etcd."""

import subprocess
from contextlib import contextmanager

import pytest

from tests.support.bench import QUOTA, OnAnyServer, bench, check_that_v3_stops_before_the_quota, command
from tests.support.cluster import Cluster, eventually, reserved_ports
from tests.support.etcd_data import NO_FSYNC, tool
from tests.support.etcdctl import etcdpyctl


def etcd(version, *flags):
    return Cluster(1, program=[tool("etcd", version)], flags=[NO_FSYNC, *flags])


@pytest.fixture(scope="module")
def cluster():
    with etcd("3.5.36", "--enable-v2") as cluster:
        yield cluster


@pytest.mark.parametrize("api", ["v2", "v3"])
class TestOnEtcd(OnAnyServer):
    pass


@pytest.mark.parametrize("version", ["3.5.36", "3.7.5"])
@pytest.mark.parametrize("value_size", [256, 2100, 100_000])
def test_it_stops_before_the_quota(version, value_size):
    with etcd(version, f"--quota-backend-bytes={QUOTA}") as cluster:
        check_that_v3_stops_before_the_quota(cluster, value_size)


@contextmanager
def etcd_with_separate_http_port(version):
    """Yields the cluster, whose endpoint serves only gRPC, and the URL that serves /metrics."""
    with etcd(version, f"--quota-backend-bytes={QUOTA}") as cluster, reserved_ports(1) as (port,):
        (member,) = cluster.members
        member.kill()
        with serving([*member.command, f"--listen-client-http-urls=http://127.0.0.1:{port}"], cluster.endpoints[0]):
            yield cluster, f"http://127.0.0.1:{port}"


@contextmanager
def serving(words, endpoint):
    with subprocess.Popen(words, stderr=subprocess.DEVNULL) as process:
        try:
            eventually(lambda: etcdpyctl(f"v3 get /key --endpoints {endpoint}").code == 0, "a successful read")
            yield
        finally:
            process.kill()


def test_the_pages_that_etcd_frees_between_infrequent_writes_count_too():
    with etcd("3.5.36", f"--quota-backend-bytes={QUOTA}") as cluster, cluster.client_v3() as client:
        _, report = bench(cluster, "--api v3 --clients 2 --rate 15 --duration 1m --value-size 100000")
        assert "quota" in report["stopped_early"]
        assert client.call("Maintenance.Status")["dbSize"] < QUOTA * 0.55


def test_it_stops_before_the_quota_without_metrics():
    with etcd_with_separate_http_port("3.7.5") as (cluster, _):
        check_that_v3_stops_before_the_quota(cluster, 2100)


def test_it_asks_for_the_metrics_url_if_only_that_reports_the_quota():
    with etcd_with_separate_http_port("3.5.36") as (cluster, url):
        words = "bench --api v3 --clients 4 --duration 100ms --target 0 --endpoints " + cluster.endpoints[0]
        assert "/metrics to --endpoints" in etcdpyctl(words).errors
        assert etcdpyctl(f"{words},{url}").code == 0


@pytest.mark.parametrize("version", ["3.5.36", "3.7.5"])
def test_a_disabled_quota_allows_a_bounded_run(version, monkeypatch):
    monkeypatch.setattr("etcdpy.cli.bench.quota.MAX_GROWTH_BYTES", QUOTA // 2)
    with etcd(version, "--quota-backend-bytes=-1") as cluster:
        check_that_v3_stops_before_the_quota(cluster, 50_000)


def test_it_works_through_the_grpc_proxy(cluster):
    with reserved_ports(1) as (port,):
        address = f"127.0.0.1:{port}"
        proxy = [tool("etcd", "3.5.36"), "grpc-proxy", "start", f"--listen-addr={address}"]
        with serving([*proxy, f"--endpoints={cluster.endpoints[0]}"], address):
            words = f"bench --api v3 --clients 4 --duration 100ms --target 0 --no-sync --endpoints {address}"
            assert etcdpyctl(f"{words},{cluster.endpoints[0]}").code == 0


def test_it_suggests_v3_if_there_is_no_v2():
    with etcd("3.7.5") as cluster:
        outcome = etcdpyctl(command(cluster, ""))
    assert (outcome.code, "--api v3" in outcome.errors) == (1, True)
