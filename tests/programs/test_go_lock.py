"""A Go program with etcd's `concurrency` and a Python program share one lock while members are killed."""

import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, clean_environment, eventually

pytestmark = pytest.mark.skipif(shutil.which("go") is None, reason="Go is not installed")

PYTHON = """
import sys, time
from etcdpy.client.v3 import Client

with Client(sys.argv[1].split(","), timeout=15) as etcd, open(sys.argv[3], "ab", buffering=0) as turns:
    while True:
        with etcd.lock(sys.argv[2], ttl=60):
            turns.write(b"python begins\\n")
            time.sleep(0.02)
            turns.write(b"python ends\\n")
"""


def test_go_and_python_take_turns_while_leaders_are_killed(tmp_path):
    go_lock, turns = tmp_path / "go_lock", tmp_path / "turns"
    build = ["go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", go_lock]
    subprocess.run(build, cwd=Path(__file__).with_name("go_lock"), check=True)
    turns.touch()

    def both_take_more_turns():
        begin = len(turns.read_text())

        def have_had_them():
            assert [program.poll() for program in programs] == [None, None]
            return all(turns.read_text().count(f"{name} ends", begin) >= 5 for name in ("go", "python"))

        eventually(have_had_them, "five turns of each program")

    with Cluster(3) as cluster, ExitStack() as running:
        programs = []
        for command in ([go_lock], [sys.executable, "-c", PYTHON]):
            words = [*command, ",".join(cluster.endpoints), "/locks/shared", turns]
            programs.append(running.enter_context(subprocess.Popen(words, env=clean_environment())))
            running.callback(programs[-1].kill)
        for _ in range(2):
            cluster.start()
            both_take_more_turns()
            cluster.leader.kill()
            both_take_more_turns()
        lines = turns.read_text().splitlines()
    for first, second in zip(lines[::2], lines[1::2], strict=False):
        assert (first, second) in {("go begins", "go ends"), ("python begins", "python ends")}
