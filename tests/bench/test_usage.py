"""A member's memory and CPU time include those of its children, and a shared page counts once."""

import subprocess
import sys

import pytest

from bench.address import Address
from bench.servers import Member, kill
from bench.usage import PeakMemory, cpu_seconds

FORKS = """
import os, time
data = bytearray(b"x") * (40 << 20)
print(flush=True), input()
if os.fork() == 0:
    print(flush=True), input()
    data[::4096] = bytes(len(data) // 4096)
    while time.process_time() < 0.1: pass
    print(flush=True), input()
os.wait()
"""


def test_a_child_adds_the_pages_that_it_has_copied_and_its_time(tmp_path):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen([sys.executable, "-c", FORKS], start_new_session=True, **pipes) as process:
        members = [Member("m0", Address(0), tmp_path, process)]
        try:
            process.stdout.readline()
            memory, before, peaks = PeakMemory(members), cpu_seconds(members), []
            for _ in range(2):
                peaks.append(memory.take_mib())
                process.stdin.write(b"\n")
                process.stdout.readline()
            alone, forked, copied = *peaks, memory.take_mib()
            assert cpu_seconds(members) - before >= 0.07
        finally:
            kill(members)
    assert forked == pytest.approx(alone, abs=5)
    assert copied == pytest.approx(alone + 40, abs=5)
