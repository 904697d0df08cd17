"""A test run leaves no processes and no files behind."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from etcdpy.testing.cluster import eventually
from etcdpy.testing.reaper import Reaper

HANGING = """
from etcdpy.testing import Cluster

cluster = Cluster(members=2)
for member in cluster.members:
    member.command = ["setsid", "sleep", "1000"]  # signals for the test run's group don't reach it
    member.start()
print(*[member.pid for member in cluster.members], cluster.directory, flush=True)
input()
"""


def is_gone(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
def test_nothing_is_left_of_a_test_run_that_was_killed(number: int) -> None:
    """The signal goes to the whole group, as Ctrl-C does."""
    command = [sys.executable, "-c", HANGING]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, process_group=0) as run:
        assert run.stdout is not None
        *pids, directory = run.stdout.readline().split()
        os.killpg(run.pid, number)
    eventually(lambda: all(is_gone(int(pid)) for pid in pids), "end of the members")
    eventually(lambda: not Path(directory).exists(), "end of their files")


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
