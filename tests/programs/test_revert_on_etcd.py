"""`etcdpyctl v3 revert` on etcd 3.7, and with its snapshot files."""

import re

import pytest

from tests.support.cluster import Cluster
from tests.support.etcd_data import NO_FSYNC, tool
from tests.support.etcdctl import etcdpyctl
from tests.support.revert import LOW_LIMITS, OnAnyServer, contents, fill


def started(*flags):
    with Cluster(1, program=[tool("etcd", "3.7.5")], flags=[NO_FSYNC, "--bcrypt-cost=4", *flags]) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def cluster():
    yield from started()


@pytest.fixture
def limited():
    yield from started(*LOW_LIMITS)


class TestOnEtcd(OnAnyServer):
    def test_its_snapshot_reverts_v3_on_etcdpy_with_a_warning_but_never_empties_v2(self, etcd, tmp_path):
        etcd.put("/app/a", "of etcd")
        etcd.snapshot(tmp_path / "db")
        with Cluster(1) as ours, ours.client_v3() as v3, ours.client() as v2:
            v2.set("/app/a", "of v2")
            rest = f"/app --from {tmp_path}/db --yes --endpoints {ours.endpoints[0]}"
            assert "another cluster" in etcdpyctl(f"v3 revert {rest}").errors
            assert contents(v3) == contents(etcd)
            assert "no keys of v2" in etcdpyctl(f"revert {rest}").errors
            assert v2.get("/app/a").value == "of v2"


def test_a_revert_is_refused_if_its_bytes_fit_but_its_pages_do_not():
    flags = [NO_FSYNC, "--quota-backend-bytes=7500000", "--backend-batch-limit=10"]
    with Cluster(1, program=[tool("etcd", "3.7.5")], flags=flags) as cluster, cluster.client_v3() as etcd:
        line = f"v3 revert /app/ --until-revision {fill(etcd, 1000, bytes(2100))} -y --endpoints {cluster.endpoints[0]}"
        etcd.delete_prefix("/app/")
        refused = etcdpyctl(line)
        assert (refused.code, etcd.count("/app/")) == (1, 0)
        cluster.members[0].command.append(re.search(r"--quota-backend-bytes=\d+", refused.errors)[0])
        cluster.members[0].restart()
        assert "Made 1000 of 1000" in etcdpyctl(line).output
