"""etcd's own programs, started on a member's data directory by an old job or by mistake, change nothing there."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Member, clean_environment, eventually, reserved_ports

ETCD, ETCDCTL = shutil.which("etcd"), shutil.which("etcdctl")
needs_etcd = pytest.mark.skipif(ETCD is None, reason="no `etcd` on PATH (apt-get install etcd-server)")
needs_etcdctl = pytest.mark.skipif(ETCDCTL is None, reason="no `etcdctl` on PATH (apt-get install etcd-client)")

KEYS = 70


@pytest.fixture
def member() -> Iterator[Member]:
    """Runs, and has several snapshots."""
    with Cluster(1, flags=["--snapshot-count=20"]) as cluster:
        [member] = cluster.members
        for number in range(KEYS):
            assert member.put(f"/k/{number}", value=str(number)).status == 201
            eventually(partial(has_made, member, (number + 1) // 20), "snapshot")
        yield member


def snapshots(member: Member) -> list[Path]:
    return sorted((member.data_dir / "member" / "snap").glob("0*.snap"))


def has_made(member: Member, count: int) -> bool:
    return member.log_text.count("snapshot made") >= count


def files(member: Member) -> dict[str, str]:
    """All files' names and contents."""
    found = [path for path in member.data_dir.rglob("*") if path.is_file()]
    return {str(path.relative_to(member.data_dir)): hashlib.sha256(path.read_bytes()).hexdigest() for path in found}


def is_as_before(member: Member, before: dict[str, str]) -> bool:
    """A running member writes its log and its clock, and may still make a snapshot: its older ones stay."""
    now = files(member)
    return now == before if not member.is_running else snapshots_in(now) >= snapshots_in(before)


def snapshots_in(found: dict[str, str]) -> set[tuple[str, str]]:
    return {(name, content) for name, content in found.items() if "/snap/" in name}


def has_all_keys(member: Member) -> bool:
    nodes = member.get("/k", quorum="true").node["nodes"]
    return {node["value"] for node in nodes} == {str(number) for number in range(KEYS)}


def run(*command: str, **variables: str) -> str:
    """Its output. It must fail: a backup without data would be worse than none."""
    done = subprocess.run(
        command, env={**clean_environment(), **variables}, capture_output=True, text=True, timeout=20, check=False
    )
    assert done.returncode, done.stderr
    return done.stderr


def back_up(member: Member, *options: str) -> str:
    assert ETCDCTL is not None
    target = member.data_dir.parent / "backup"
    command = [ETCDCTL, "backup", "--data-dir", str(member.data_dir), "--backup-dir", str(target), *options]
    return run(*command, ETCDCTL_API="2")


@needs_etcdctl
@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
def test_etcdctl_backup_changes_nothing(member: Member, is_running: bool) -> None:
    if not is_running:
        assert member.stop() == 0
    before = files(member)
    for options in ([], ["--with-v3"], ["--wal-dir", str(member.data_dir / "member" / "wal")]):
        assert "wal: file not found" in back_up(member, *options)
        assert is_as_before(member, before)
    member.restart()
    assert has_all_keys(member)


@pytest.fixture
def urls() -> Iterator[list[str]]:
    """Flags for an etcd beside the member."""
    with reserved_ports(2) as ports:
        client, peer = (f"http://127.0.0.1:{port}" for port in ports)
        yield ["--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer]


@needs_etcd
@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
def test_an_etcd_that_is_started_by_mistake_ends_and_changes_nothing(
    member: Member, is_running: bool, urls: list[str]
) -> None:
    assert ETCD is not None
    if not is_running:
        assert member.stop() == 0
    before = files(member)
    own_layout = member.data_dir.with_name("default.etcd")
    own_layout.symlink_to(member.data_dir)
    database = str(member.data_dir / "member" / "snap" / "db")
    elsewhere = str(member.data_dir.with_name("wal"))
    for options in ([], ["--force-new-cluster"], ["--wal-dir", elsewhere], ["--initial-cluster-state", "existing"]):
        assert database in run(ETCD, *urls, *options, ETCD_DATA_DIR=str(member.data_dir))
        assert is_as_before(member, before)
    run(ETCD, *urls, "--data-dir", str(own_layout))
    assert is_as_before(member, before)
    member.restart()
    assert has_all_keys(member)


@needs_etcdctl
def test_a_member_whose_snapshots_etcdctl_has_renamed_starts_again(member: Member) -> None:
    """The previous release did not protect them."""
    assert member.stop() == 0
    os.unlink(member.data_dir / "member" / "snap" / "not-for-etcd.snap")
    back_up(member)
    assert snapshots(member) == []
    member.restart()
    assert snapshots(member)
    assert has_all_keys(member)


def test_a_job_that_copies_the_database_fails(member: Member, tmp_path: Path) -> None:
    run("cp", str(member.data_dir / "member" / "snap" / "db"), str(tmp_path / "backup.db"))
    assert not (tmp_path / "backup.db").exists()
