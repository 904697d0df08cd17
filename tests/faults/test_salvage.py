"""`etcdpyctl snapshot restore` saves what a stopped member's data directory still has."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cluster.start.bootstrap import InitialCluster
from etcdpy.recovery.restore import restore as restore_member
from tests.e2e.test_snapshot import ctl, restore
from tests.faults.make_v3_data import state
from tests.faults.test_data_dirs import extract
from tests.faults.test_data_of_releases import FIXTURES, Release, release, start  # noqa: F401  # a fixture
from tests.support.cluster import Cluster, Member
from tests.support.etcd_data import Api, tree


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Member]:
    """Has 300 keys, and its WAL in `tmp_path`."""
    with Cluster(1, flags=[f"--wal-dir={tmp_path}/wal", "--snapshot-count=120", "--unsafe-no-fsync"]) as cluster:
        for number in range(300):
            Api(cluster.members[0]).do("kv/put", key=b"key-%03d" % number)
        yield cluster.members[0]


def flip(directory: Path, text: bytes) -> Path:
    """Damages the last file with this text."""
    file = max(file for file in directory.glob("0*") if text in file.read_bytes())
    file.write_bytes(file.read_bytes().replace(text, bytes([text[0] ^ 1]) + text[1:], 1))
    return file


def refusal(member: Member) -> str:
    member.start()
    assert (member.wait(), "Traceback" in member.log_text) == (1, False)
    return member.log_text.splitlines()[-1]


def count_keys(member: Member, data_dir: Path) -> int:
    member.command += [f"--data-dir={data_dir}", "--wal-dir="]
    member.restart()
    return int(Api(member).do("kv/range", key=b"k", range_end=b"l", count_only=True)["count"])


def test_the_command_in_a_refused_start_saves_all_before_the_damage(member: Member, tmp_path: Path) -> None:
    new, wal = tmp_path / "new", tmp_path / "wal"
    assert "Stop the member first" in ctl("snapshot", "restore", member.data_dir, "--data-dir", new).stderr
    member.kill()
    file = flip(wal, b"key-290")
    [command] = re.findall("`etcdpyctl (.*?) NEW_DIR`", reason := refusal(member))
    assert "rebuild" not in reason
    before = tree(member.data_dir), tree(wal)
    strict = ctl(*shlex.split(command.replace("--skip-hash-check", "")), new)
    assert (strict.returncode, "add --skip-hash-check" in strict.stderr, new.exists()) == (1, True, False)
    for source in (wal, member.data_dir):
        assert "would change the source" in ctl(*shlex.split(command), source / "new").stderr
    report = ctl(*shlex.split(command), new).stderr
    assert re.search(rf"Damaged: {file}: offset .*\n.* 290 v3 keys .*\nLeft out: .* \(10 in all\)\.\n", report), report
    assert (tree(member.data_dir), tree(wal)) == before
    assert count_keys(member, new) == 290


def test_after_a_clean_stop_no_bit_of_the_wal_costs_a_key(member: Member, tmp_path: Path) -> None:
    member.stop()
    for file in tmp_path.glob("wal/*.wal"):
        data = bytearray(file.read_bytes())
        for offset in range(20, len(data.rstrip(b"\0")), 512):
            data[offset] ^= 1
        file.write_bytes(data)
    [command] = re.findall("`etcdpyctl (.*?) NEW_DIR`", refusal(member))
    assert ctl(*shlex.split(command), tmp_path / "new").returncode == 0
    assert count_keys(member, tmp_path / "new") == 300


def test_a_damaged_newest_snapshot_costs_nothing(member: Member, tmp_path: Path) -> None:
    member.stop()
    file = flip(member.data_dir / "member/snap", b"key-000")
    flags = f"--source-wal-dir={tmp_path}/wal", f"--data-dir={tmp_path}/new", "--skip-hash-check"
    report = ctl("snapshot", "restore", member.data_dir, *flags).stderr
    assert (str(file) in report, "Left out: nothing" in report) == (True, True), report
    assert count_keys(member, tmp_path / "new") == 300


def test_without_a_wal_the_newest_snapshot_is_saved(member: Member, tmp_path: Path) -> None:
    member.kill()
    shutil.rmtree(tmp_path / "wal")
    assert re.search("--wal-dir. To save .*snapshot restore", refusal(member))
    command = "snapshot", "restore", member.data_dir, f"--data-dir={tmp_path}/new"
    assert re.match("Error: .*--source-wal-dir", ctl(*command).stderr)
    [keys] = re.findall(r"(\d+) v3 keys.*\nLeft out: the entries after", ctl(*command, "--skip-hash-check").stderr)
    assert count_keys(member, tmp_path / "new") == int(keys) > 100


def test_a_member_with_peers_names_both_ways_for_a_gap_a_wrong_name_and_a_missing_wal() -> None:
    with Cluster(2) as cluster:
        cluster.kill()
        member, advice = cluster.members[0], ".*etcdpyctl member rebuild.*etcdpyctl snapshot restore"
        wal = member.data_dir / "member/wal"
        for name, reason in ((f"{9:016x}-{999:016x}.wal", "is missing"), ("copy.wal", "invalid name")):
            (wal / name).touch()
            assert re.search(reason + advice, refusal(member))
        shutil.rmtree(wal)
        assert re.search("--wal-dir" + advice, refusal(member))


def test_the_directory_of_each_release_is_restored_whole(release: Release, tmp_path: Path) -> None:  # noqa: F811
    extract(release.archive, tmp_path)
    with Cluster(1, start=False) as cluster:
        restore(tmp_path, cluster)
        start(cluster.members[0], release.token)
        assert state(cluster.members[0]) == release.state


def test_the_first_releases_directory_needs_no_write_access(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_only(path: str, flags: int, *more: int, real=os.open, **named: int) -> int:
        assert not (Path(path).is_relative_to(tmp_path) and flags & (os.O_ACCMODE | os.O_CREAT))
        return real(path, flags, *more, **named)

    extract(FIXTURES / "data-v1.tar.xz", tmp_path)
    with Cluster(1, start=False) as cluster, monkeypatch.context() as patch:
        [member] = cluster.members
        patch.setattr(os, "open", read_only)
        restore_member(tmp_path, InitialCluster("m", {"m": (member.peer_url,)}, ""), member.data_dir)
        cluster.start()
        recorded = json.loads((FIXTURES / "data-v1.json").read_text())["keys"]
        assert values(member.get("/", recursive="true", sorted="true").node) == values(recorded)


def values(node: dict[str, Any]) -> list[Any]:
    return [node.get("key"), node.get("value"), node.get("modifiedIndex"), *map(values, node.get("nodes", ()))]
