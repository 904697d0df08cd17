from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.cluster import eventually
from tests.support.docker import why_impossible

pytestmark = pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))

TEST_RUN = """
from tests.support.docker import Daemon
from tests.support.hosts import Network
with Network() as network, Daemon(network, "alpha") as alpha:
    alpha.run("web", "sleep", "1000")
    print(alpha.directory, alpha.host.pid, network.interface, flush=True)
    input()
"""


def test_a_killed_test_run_leaves_nothing_behind() -> None:
    """The containers end with the first process of their host."""
    root = Path(__file__).parents[2]
    with subprocess.Popen(
        [sys.executable, "-c", TEST_RUN], cwd=root, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as run:
        assert run.stdout is not None
        directory, pid, interface = run.stdout.readline().split()
        processes = [psutil.Process(int(pid)), *psutil.Process(int(pid)).children(recursive=True)]
        assert len(processes) > 3  # the host's own `sleep`, the container's parent, the container
        run.kill()
    eventually(lambda: not any(process.is_running() for process in processes), "end of all processes")
    eventually(lambda: interface not in psutil.net_if_addrs(), f"end of {interface}")
    eventually(lambda: not Path(directory).exists(), f"end of {directory}")
