"""Snapshots move between etcdpy and real etcd 3.4 to 3.7, and both serve the same data from them."""

import contextlib
import json
import shutil

import pytest

from tests.support.cluster import Cluster
from tests.support.etcd_data import VERSIONS, Api, etcd, etcdpyctl, everything, fill, run, tool


@contextlib.contextmanager
def restored(cluster, restore, file, *flags):
    """Runs a cluster of one from the file."""
    with cluster:
        (member,) = cluster.members
        place = ("--name", member.name, "--data-dir", member.data_dir, "--initial-advertise-peer-urls", member.peer_url)
        restore("snapshot", "restore", file, *place, "--initial-cluster", f"{member.name}={member.peer_url}", *flags)
        cluster.start()
        yield Api(member)


def in_etcdpy(file, *flags):
    return restored(Cluster(1, start=False), etcdpyctl, file, *flags)


def in_etcd(version, file, *flags):
    return restored(etcd(version, start=False), lambda *words: run(tool("etcdutl", version), *words), file, *flags)


def status(done):
    return json.loads(done.stdout)


@pytest.mark.parametrize("version", VERSIONS)
def test_in_and_out_again(version, tmp_path):
    with etcd(version) as source:
        api = Api(source.members[0])
        compacted = fill(api)
        expected = everything(api, compacted)
        file = api.save(tmp_path / "etcd.db")
        api.member.stop()
        copy = shutil.copy(api.member.data_dir / "member/snap/db", tmp_path)
    theirs = status(run(tool("etcdutl", "3.6.5"), "snapshot", "status", file, "-w", "json"))
    assert status(etcdpyctl("snapshot", "status", file, "-w", "json")).items() <= theirs.items()

    with in_etcdpy(copy, "--skip-hash-check") as api:
        assert everything(api, compacted) == expected
    with in_etcdpy(file) as api:
        assert everything(api, compacted) == expected
        api.do("kv/put", key=b"new", value=b"in etcdpy")
        api.headers = {}
        expected = everything(api, compacted)
        assert api.member.put("/old", value="v2").status == 201
        back = api.save(tmp_path / "etcdpy.db")

    assert (
        status(run(tool("etcdutl", version), "snapshot", "status", back, "-w", "json"))["revision"]
        == expected["revision"]
    )
    with in_etcd(version, back) as api:
        assert everything(api, compacted) == expected
        api.do("kv/deleterange", key=b"many/", range_end=b"many0")
        api.do("kv/compaction", revision=api.revision, physical=True)  # bbolt rebalances our trees
        again = api.save(tmp_path / "again.db")
    with in_etcdpy(again) as api:
        assert api.member.get("/old").node["value"] == "v2"


def test_a_raised_revision_goes_both_ways(tmp_path):
    bump = ("--bump-revision", "1000000", "--mark-compacted")
    with Cluster(1, flags=["--bcrypt-cost=4"]) as source:
        api = Api(source.members[0])
        fill(api)
        api.log_in("root", "grüße")
        raised = api.revision + 1_000_000
        file = api.save(tmp_path / "first.db")
    with in_etcd("3.6.5", file, *bump) as api:
        expected = everything(api, raised)
        from_etcd = api.save(tmp_path / "etcd.db")
    assert expected["revision"] == raised
    with in_etcdpy(from_etcd) as api:
        assert everything(api, raised) == expected
    with in_etcdpy(file, *bump) as api:
        assert everything(api, raised) == expected
        ours = tmp_path / "etcdpy.db"
        etcdpyctl("--endpoints", api.member.endpoint, "--user=root:grüße", "snapshot", "save", "--format=etcd", ours)
    for version in VERSIONS:
        with in_etcd(version, ours) as api:
            assert everything(api, raised) == expected
