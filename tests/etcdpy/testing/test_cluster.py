"""Clusters for other people's tests."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.client import Client, Unavailable
from etcdpy.testing import Cluster, spare
from etcdpy.testing.cluster import eventually, logs_of_failures
from etcdpy.testing.reaper import Reaper

TESTS = """
import os, pathlib, time

def test_first(etcd):
    assert etcd.ls() == []
    etcd.set("/_hidden", "1")
    etcd.set("/a", "1")

def test_second_has_an_empty_store(etcd):
    assert etcd.ls() == []
    try:
        etcd.get("/_hidden")
    except Exception as error:
        assert type(error).__name__ == "KeyNotFound"
    else:
        assert False
"""
FAILING = """
from etcdpy.testing import Cluster

def test_fails_with_the_fixture(etcd):
    assert False

def test_fails_with_a_cluster():
    with Cluster():
        assert False
"""
HANGING = """
import time
from etcdpy.testing import Cluster

def test_hangs(etcd):
    with Cluster(members=2) as cluster:
        print("pids", *[member.pid for member in cluster.members], cluster.directory, flush=True)
        time.sleep(1000)
"""


def run_pytest(directory: Path, tests: str, *flags: str) -> subprocess.Popen[str]:
    """As a user would, in a project with folders that have our packages' names."""
    for name in ("cluster", "raft"):
        (directory / name).mkdir()
        (directory / name / "__init__.py").write_text("raise RuntimeError('this is the user\\'s')")
    (directory / "test_mine.py").write_text(tests)
    command = [sys.executable, "-P", "-m", "pytest", "-p", "no:cacheprovider", "-s", *flags]
    return subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def test_each_test_has_an_empty_store(tmp_path: Path) -> None:
    output, _ = run_pytest(tmp_path, TESTS).communicate(timeout=50)
    assert "2 passed" in output


def test_a_failed_test_shows_the_members_logs(tmp_path: Path) -> None:
    output, _ = run_pytest(tmp_path, FAILING).communicate(timeout=50)
    assert "2 failed" in output
    assert output.count("member started") == 2


def is_gone(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
def test_nothing_is_left_of_a_test_run_that_was_killed(tmp_path: Path, number: int) -> None:
    running = run_pytest(tmp_path, HANGING)
    try:
        assert running.stdout is not None
        line = next(line for line in running.stdout if "pids" in line)
        *pids, directory = line.partition("pids")[2].split()
        os.kill(running.pid, number)
    finally:
        running.kill()
        running.communicate()
    eventually(lambda: all(is_gone(int(pid)) for pid in pids), "end of the members")
    eventually(lambda: not Path(directory).exists(), "end of their files")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(members=3) as cluster:
        yield cluster


def test_a_killed_leader_is_replaced_and_comes_back(cluster: Cluster) -> None:
    with cluster.client() as etcd:
        etcd.set("/a", "1")
        leader = cluster.leader
        leader.kill()
        assert not leader.is_running
        assert cluster.leader is not leader
        assert etcd.get("/a", quorum=True).value == "1"
        leader.restart()
        assert leader.pid
        assert leader.log.read_text().count("member started") == 2


def test_a_paused_member_does_not_answer_until_it_goes_on(cluster: Cluster) -> None:
    member = cluster.members[0]
    member.pause()
    with Client(member.endpoint, timeout=0.3) as etcd, pytest.raises(Unavailable):
        etcd.get("/")
    member.resume()
    member.wait_until_healthy()


def test_a_cluster_with_tls() -> None:
    with Cluster(tls=True) as cluster, cluster.client() as etcd:
        assert cluster.endpoints[0].startswith("https://")
        assert cluster.ca is not None
        etcd.set("/a", "1")


def test_a_member_that_can_not_start_shows_why() -> None:
    with pytest.raises(RuntimeError, match="nonsense"), Cluster(flags=["--nonsense=1"]):
        pass
    name, log = logs_of_failures.pop()  # pytest would show it if this test failed
    assert name == "m1"
    assert "nonsense" in log


@pytest.mark.parametrize("members", [0, -1])
def test_a_cluster_without_members(members: int) -> None:
    with pytest.raises(ValueError, match="members"):
        Cluster(members)


def test_a_member_that_fails_to_start_fails_only_one_test(monkeypatch: pytest.MonkeyPatch) -> None:
    started: Iterator[Cluster | RuntimeError] = iter([RuntimeError("no memory"), Cluster(), Cluster()])

    def start() -> Cluster:
        cluster = next(started)
        if isinstance(cluster, RuntimeError):
            raise cluster
        return cluster

    monkeypatch.setattr(spare, "_start_unnoticed", start)
    with spare.Spares() as spares:
        with pytest.raises(RuntimeError, match="no memory"), spares.take():
            pass
        with spares.take() as cluster:
            assert cluster.members


def test_threads_can_start_and_end_members_at_the_same_time() -> None:
    before = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    reaper = Reaper()

    def work() -> None:
        for _ in range(400):
            reaper.folder_removed(Path("/never/made"))

    threads = [threading.Thread(target=work) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    sys.setswitchinterval(before)
    reaper._end()
    assert reaper._process.returncode == 0
