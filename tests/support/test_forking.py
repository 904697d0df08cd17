"""A forked program behaves as a newly started one."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import psutil
import pytest

from tests.support.cluster import Cluster
from tests.support.forking import ETCDPYCTL, run


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGINT, 0), (signal.SIGKILL, -9)])
def test_a_signal_ends_it_with_the_usual_exit_code(number: int, code: int) -> None:
    with Cluster(1) as cluster:
        (member,) = cluster.members
        assert psutil.Process(member.pid).ppid() != os.getpid(), "it is not forked"
        os.kill(member.pid, number)
        assert member.wait() == code


def test_it_has_its_own_environment_and_log() -> None:
    with Cluster(1, start=False) as cluster:
        (member,) = cluster.members
        member.environment["ETCD_SNAPSHOT_COUNT"] = "many"
        member.start()
        assert member.wait() == 2
        assert "ETCD_SNAPSHOT_COUNT" in member.log_text


def test_a_command_has_its_own_streams_and_directory(tmp_path: Path) -> None:
    (tmp_path / "keys").write_text("in a file")
    for file, line in (("-", "in a pipe"), ("keys", "in a file")):
        ended = run(ETCDPYCTL, "import", file, input="in a pipe", cwd=tmp_path)
        assert (ended.returncode, ended.stdout) == (1, "")
        assert ended.stderr == f"Error: line 1 is not an exported key: {line} (Expecting value)\n"
