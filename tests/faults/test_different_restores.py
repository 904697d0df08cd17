"""Only members that were restored from the same data form a cluster, and no restore reuses revisions."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.client.v3 import Resync
from tests.support.cluster import Cluster, Member, eventually
from tests.support.etcd_data import Api, etcdpyctl


@pytest.fixture(scope="module")
def backups() -> Iterator[Path]:
    """Three of each kind. Only the third has other data."""
    with Cluster(1) as cluster:
        [member], folder = cluster.members, cluster.directory
        for number, value in enumerate((b"old", None, b"new")):
            if value:
                Api(member).do("kv/put", key=b"a", value=value)
                member.put("/a", value="x")
            for form in ("etcdpy", "etcd"):
                etcdpyctl("-C", member.endpoint, "snapshot", "save", f"--format={form}", folder / f"{form}-{number}")
            etcdpyctl("backup", "--data-dir", member.data_dir, "--backup-dir", folder / f"directory-{number}")
        member.stop()
        yield folder


def restore(member: Member, source: Path) -> None:
    flags = [flag for flag in member.command if flag.startswith(("--name", "--data-dir", "--initial-cluster="))]
    etcdpyctl("snapshot", "restore", source, *flags)


def test_a_watch_notices_every_further_restore(backups: Path, tmp_path: Path) -> None:
    later = tmp_path / "of-a-restored-cluster"
    index = revision = 1
    with Cluster(2, start=False) as cluster:
        first = cluster.members[0]
        for source in (backups / "etcdpy-2", backups / "etcdpy-0", later, later, backups / "directory-2"):
            for member in cluster.members:
                restore(member, source)
            cluster.start()
            with cluster.client_v3() as etcd:
                written = first.put("/a", value="y").node["modifiedIndex"], etcd.put("a", "y")
                assert written[0] > index
                assert written[1] > revision
                assert first.get("/a", wait="true", waitIndex=str(index + 1)).json["errorCode"] == 401
                with etcd.watch("a", after=revision) as watch:
                    assert isinstance(next(watch), Resync)
            index, revision = written
            for member in cluster.members:
                assert member.get("/a", quorum="true").node["modifiedIndex"] == index
                assert int(Api(member).do("kv/range", key=b"a")["kvs"][0]["mod_revision"]) == revision
            if not later.exists():
                etcdpyctl("-C", first.endpoint, "snapshot", "save", later)
            for member in cluster.members:
                member.kill()
                shutil.rmtree(member.data_dir)


@pytest.mark.parametrize("kind", ["etcdpy", "etcd", "directory"])
def test_a_member_from_a_newer_backup_stays_out_until_it_is_rebuilt(backups: Path, kind: str) -> None:
    with Cluster(3, flags=["--strict-reconfig-check=false"], start=False) as cluster:
        first, second, other = cluster.members
        for number, member in enumerate(cluster.members):
            restore(member, backups / f"{kind}-{number}")
        first.start()
        other.start()
        eventually(lambda: all("restored from different data" in one.log_text for one in (first, other)), "refusals")
        second.start()
        assert other.wait() == 1
        assert "restored from different data" in other.log_text.splitlines()[-1]
        first.wait_until_healthy()
        etcdpyctl("member", "rebuild", "--data-dir", other.data_dir, "--endpoints", first.endpoint)
        other.restart()
        eventually(lambda: isinstance(Api(other).ask("kv/range", key=b"a"), dict), "the promotion")
        assert {Api(one).do("kv/range", key=b"a")["kvs"][0]["value"] for one in cluster.members} == {"b2xk"}
