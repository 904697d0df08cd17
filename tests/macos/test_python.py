"""On macOS: the fixtures and the library. And that the simulation hides what it should."""

import sys

from tests.support.ports import free_port

PROBE = """
import os, pathlib, signal, subprocess, sys
print(sys.platform, hasattr(os, "fdatasync"), hasattr(signal, "sigtimedwait"), pathlib.Path("/proc/self").exists())
if len(sys.argv) < 2:
    subprocess.run([sys.executable, "-I", "-S", *sys.orig_argv[1:], "child"])
"""
TESTS = """
from etcdpy.testing import Cluster

def test_a_fixture(etcd_v3):
    etcd_v3.put("/key", "value")

def test_the_next_member_is_empty(etcd_v3):
    assert etcd_v3.get("/key") is None

def test_a_member_gets_its_port_and_its_data_again():
    with Cluster(1) as cluster, cluster.client_v3() as etcd:
        etcd.put("/key", "value")
        cluster.members[0].restart()
        assert etcd.get("/key").text == "value"
"""
COUNTER = """
import asyncio, sys, cluster

class Counter:
    value = 0
    loaded = None
    def apply(self, commands, position):
        for amount in commands:
            self.value += amount
            yield self.value
    def dump(self):
        yield str(self.value).encode()
    def load(self, pieces):
        self.value = self.loaded = int(b"".join(pieces))

def opened(counter):
    return cluster.open_member(counter, name="a", peers={"a": sys.argv[1]}, data_dir="a")

async def main():
    async with opened(Counter()) as member:
        await member.ready()
        for _ in range(3):
            await member.propose(1)
            await member.snapshot()
        await member.propose(1)
    async with opened(counter := Counter()) as member:
        await member.ready()
        print((await member.read()).value, counter.loaded)

asyncio.run(main())
"""


def test_the_simulation_reaches_child_processes(mac):
    assert mac.python(PROBE) == "darwin False False False\n" * 2


def test_the_fixtures_work(mac):
    (mac.directory / "test_user.py").write_text(TESTS)
    mac.environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    assert "3 passed" in mac.run(sys.executable, "-m", "pytest", "-p", "etcdpy.testing.plugin", "test_user.py")


def test_the_lower_level_of_the_library_does_not_fork(mac):
    program = "import asyncio, cluster; print(cluster.real_runtime(asyncio.new_event_loop()).run_in_child)"
    assert mac.python(program) == "None\n"


def test_the_library_makes_snapshots_and_starts_from_them(mac):
    assert mac.python(COUNTER, f"http://127.0.0.1:{free_port()}") == "4 4\n"  # the stop makes the last snapshot
    assert any(".snap" in path.name for path in mac.synced())
