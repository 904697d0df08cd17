"""`etcdpyctl bench` against etcd."""

import pytest

from tests.support.bench import QUOTA, OnAnyServer, check_that_v3_stops_before_the_quota, command
from tests.support.cluster import Cluster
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


def test_it_suggests_v3_if_there_is_no_v2():
    with etcd("3.7.5") as cluster:
        outcome = etcdpyctl(command(cluster, ""))
    assert (outcome.code, "--api v3" in outcome.errors) == (1, True)
