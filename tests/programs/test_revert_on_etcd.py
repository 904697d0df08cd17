"""`etcdpyctl v3 revert` on etcd 3.7, and with its snapshot files."""

import pytest

from tests.support.cluster import Cluster
from tests.support.etcd_data import NO_FSYNC, tool
from tests.support.etcdctl import etcdpyctl
from tests.support.revert import LOW_LIMITS, OnAnyServer, contents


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
