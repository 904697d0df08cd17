"""A user's run of pytest, with members that are newly started programs."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

TESTS = """
import sys

def test_fails_without_members():
    assert "etcdpy.testing.cluster" not in sys.modules
    raise AssertionError("on purpose")

def test_fails_with_a_cluster():
    from etcdpy.testing import Cluster

    with Cluster(tls=True) as cluster:
        cluster.members[0].kill()
        cluster.members[0].log.write_text(" ".join(f"line{n}" for n in range(10_000)))
        raise AssertionError("on purpose")

def test_fails_with_the_fixture(etcd):
    assert etcd.ls() == []
    etcd.set("/_hidden", "1")
    etcd.set("/a", "1")
    raise AssertionError("on purpose")

def test_second_has_an_empty_store(etcd, etcd_v3):
    import cluster, raft

    assert cluster.OWNER == raft.OWNER == "the user"
    assert etcd.ls() == []
    assert (etcd_v3.count(""), etcd_v3.put("/a", "1")) == (0, 2)
    try:
        etcd.get("/_hidden")
    except Exception as error:
        assert type(error).__name__ == "KeyNotFound"
    else:
        assert False
"""


@pytest.fixture(scope="module")
def report(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The output of pytest, with modules of the user on the path that have our packages' names."""
    directory = tmp_path_factory.mktemp("project")
    (directory / "raft").mkdir()
    for name in ("cluster.py", "raft/__init__.py"):
        (directory / name).write_text("OWNER = 'the user'")
    (directory / "test_mine.py").write_text(TESTS)
    unused = [f"-pno:{plugin}" for plugin in ("cacheprovider", "hypothesispytest", "xdist")]
    environment = os.environ | {"PYTHONPATH": str(directory)}
    command = [sys.executable, "-P", "-m", "pytest", "-rpP", "--tb=short", *unused]
    return subprocess.run(
        command, cwd=directory, env=environment, stdout=subprocess.PIPE, text=True, timeout=100
    ).stdout


def test_each_test_has_an_empty_store(report: str) -> None:
    assert report.count("AssertionError: on purpose") == 3, report
    assert "PASSED test_mine.py::test_second_has_an_empty_store" in report


def test_a_failed_test_shows_the_members_logs(report: str) -> None:
    assert "3 failed, 1 passed" in report
    assert report.count("member started") == 1
    assert (report.count("line0"), report.count("line9999")) == (0, 1), "only the end of a long log"
