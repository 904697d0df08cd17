"""The data directory and the backup of version 0.2.0 open whole, and their secret signs no more tokens."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_format import SnapshotReader
from etcdpy.member.state_machine import StateMachine
from etcdpy.v2.store.store import RESTORED_INDEX_STEP, Store
from tests.faults.make_v3_data import V3, history, state
from tests.faults.test_data_dirs import extract
from tests.support.cluster import Cluster, Member, eventually
from tests.support.etcdctl import etcdctl

ARCHIVE = Path(__file__).parents[1] / "fixtures" / "data-0.2.0.tar.xz"
RECORDED = json.loads(ARCHIVE.with_name("data-0.2.0.json").read_text())


@pytest.fixture
def member() -> Iterator[Member]:
    with Cluster(1, flags=["--bcrypt-cost=4"], start=False) as cluster:
        yield cluster.members[0]


def start(member: Member) -> V3:
    """Returns a client as soon as the old token has ended."""
    member.start()
    member.wait_until_healthy()
    v3 = V3(member)
    v3.token = RECORDED["token"]
    eventually(lambda: v3.ask("kv/range", key="a").status == 401, "the end of the old token")
    return V3(member).log_in()


def secret_of(snapshot: Path) -> bytes:
    machine = StateMachine(Store())
    machine.load(SnapshotReader(RealDisk(), str(snapshot)).pieces())
    assert machine.v3.auth.enabled
    return machine.v3.auth.secret


def test_the_data_directory_opens_whole_and_gets_a_new_secret(member: Member) -> None:
    extract(ARCHIVE, member.data_dir)
    v3 = start(member)
    assert (state(member), history(v3)) == (RECORDED["state"], RECORDED["history"])
    assert v3("kv/put", key="new")["header"] == len(RECORDED["history"]) + 1
    member.kill()
    member.restart()
    assert v3("kv/range", key="new")["count"] == "1", "the new token survives a restart"


def test_the_backup_opens_whole_and_gets_a_new_secret(member: Member, tmp_path: Path) -> None:
    backup = extract(ARCHIVE, tmp_path).with_name("backup.snap")
    place = f"--name {member.name} --data-dir {member.data_dir} --initial-advertise-peer-urls {member.peer_url}"
    assert etcdctl(f"snapshot restore {backup} {place} --initial-cluster {member.name}={member.peer_url}").code == 0
    v3 = start(member)
    assert state(member) == RECORDED["state"]
    assert v3("kv/put", key="new")["header"] > len(RECORDED["history"]) + RESTORED_INDEX_STEP
    saved = tmp_path / "new.snap"
    assert etcdctl(f"--endpoints {member.endpoint} --username root:secret snapshot save {saved}").code == 0
    assert (len(secret_of(backup)), secret_of(saved)) == (32, b"")


def test_a_backup_of_the_data_directory_is_whole_but_for_the_secret(member: Member, tmp_path: Path) -> None:
    """The first backup finds the old secret in a snapshot, and the second one the new secret in the log."""
    secret = secret_of(extract(ARCHIVE, tmp_path / "source").with_name("backup.snap"))
    assert etcdctl(f"backup --data-dir {tmp_path}/source --backup-dir {member.data_dir}").code == 0
    assert [file for file in member.data_dir.rglob("*") if file.is_file() and secret in file.read_bytes()] == []
    member.command.append("--force-new-cluster")
    v3 = start(member)
    assert (state(member), history(v3)) == (RECORDED["state"], RECORDED["history"])

    assert etcdctl(f"backup --data-dir {member.data_dir} --backup-dir {tmp_path}/second").code == 0
    member.kill()
    member.command.append(f"--data-dir={tmp_path}/second")
    start(member)
    assert v3.ask("kv/range", key="a").status == 401
    assert state(member) == RECORDED["state"]
