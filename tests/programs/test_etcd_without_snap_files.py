"""etcd 3.8 writes no `.snap` files. A directory of 3.7, which no longer reads them, stands in for it."""

import pytest

from etcdpy.client import EtcdError, v3
from etcdpy.server.etcd_files.directory.files import Layout
from tests.programs.test_etcd_directory import identity, refusal, start, start_etcdpy
from tests.support.cluster import HOST, Cluster, eventually, reserved_ports
from tests.support.etcd_data import Api, etcd, everything, fill, run, tool


def files_of(member):
    return Layout.of(str(member.data_dir))


def remove_snap_files(member):
    for file in files_of(member).snap.glob("*.snap"):
        file.unlink()


def purge_first_wal_file(member):
    """Starts etcd, and stops it when it no longer needs that file. A put with an unknown lease fills only the WAL."""
    member.command.append("--snapshot-count=5")
    start(member)
    layout, api = files_of(member), Api(member)
    with v3.Client([member.endpoint]) as client:
        while len(layout.segments) < 2:
            with pytest.raises(EtcdError, match="lease"):
                client.put("a", b"v" * 1_400_000, lease=1)
    for _ in range(15):
        api.do("kv/put", key=b"a")
    member.stop()
    member.command.pop()
    layout.segments[0].unlink()
    remove_snap_files(member)


def test_the_members_come_from_the_database_and_the_entries_after_it():
    with etcd("3.7.5", start=False) as cluster, reserved_ports(1) as (port,):
        [member] = cluster.members
        api, database = Api(member), files_of(member).database
        start(member)
        learner = api.do("cluster/member/add", peerURLs=[f"http://{HOST}:{port}"], isLearner=True)["member"]["ID"]
        member.stop()
        before_the_log = database.read_bytes()
        purge_first_wal_file(member)
        assert "one of 2 members" in refusal(member)

        with_learner = database.read_bytes()
        start(member)
        eventually(lambda: isinstance(api.ask("cluster/member/remove", ID=learner), dict), "removal")
        compacted = fill(api)
        expected = everything(api, compacted), identity(api)
        member.kill()
        remove_snap_files(member)
        database.write_bytes(before_the_log)
        assert "the database ends at index" in refusal(member)

        database.write_bytes(with_learner.replace(b"storageVersion", b"storageUnknown"))  # etcd may write it late
        start_etcdpy(member)
        api = Api(member)
        assert (everything(api, compacted), identity(api)) == expected


def test_an_etcd_that_may_have_v2_keys_needs_its_snap_files():
    with etcd("3.4", start=False) as cluster:
        purge_first_wal_file(member := cluster.members[0])
        assert "v2 keys" in refusal(member)


def test_restored_members_form_their_cluster(tmp_path):
    with etcd("3.7.5") as source:
        Api(source.members[0]).do("kv/put", key=b"a")
        run(tool("etcdctl", "3.7.5"), "--endpoints", *source.endpoints, "snapshot", "save", tmp_path / "db")
    with Cluster(2, start=False) as cluster:
        for member in cluster.members:
            flags = [flag for flag in member.command if flag.startswith(("--name", "--data-dir", "--initial-"))]
            run(tool("etcdutl", "3.7.5"), "snapshot", "restore", tmp_path / "db", *flags)
            remove_snap_files(member)
        start(*cluster.members)
        assert Api(cluster.members[1]).do("kv/range", key=b"a")["count"] == "1"
