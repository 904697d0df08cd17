"""A program with `open_member` keeps its data from an earlier release, and runs beside members of that release."""

import asyncio
import json
import subprocess
import sys
from contextlib import asynccontextmanager

import pytest

import cluster
from tests.faults.test_rolling_upgrade import previous, since  # noqa: F401 - a fixture
from tests.support.embedded import Counter, Members
from tests.support.waiting import until

PROGRAM = """
import asyncio, json, os, sys, cluster

class Counter:
    value = 0
    def apply(self, commands, position):
        for amount in commands:
            self.value += amount
            yield self.value
    def dump(self): yield str(self.value).encode()
    def load(self, pieces): self.value = int(b"".join(pieces))

async def main(peers, data_dir):
    assert cluster.__file__.startswith(os.getcwd())
    async with cluster.open_member(Counter(), name="old", peers=json.loads(peers), data_dir=data_dir) as member:
        while line := await asyncio.to_thread(sys.stdin.readline):
            await member.ready()
            print(await member.propose(int(line)), flush=True)

asyncio.run(main(*sys.argv[1:]))
"""


class Compared(Counter):
    def digest(self):
        return self.value


@pytest.mark.parametrize("release", since("0.5.0"))
def test_a_cluster_is_founded_with_both_releases_and_upgraded(previous, tmp_path):  # noqa: F811
    @asynccontextmanager
    async def old_member():
        async def propose(amount):
            process.stdin.write(b"%d\n" % amount)
            return int(await process.stdout.readline())

        command = sys.executable, "-c", PROGRAM, json.dumps(members.peers), members.directory / "old"
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = await asyncio.create_subprocess_exec(*command, cwd=previous, **pipes)
        try:
            yield propose
        finally:
            process.kill()
            await process.communicate()

    async def scenario():
        async with members, old_member() as propose:
            new = await members.open("new", Compared(), config=cluster.ReplicaConfig())
            await new.ready()  # so the log has this member's first state
            assert (await propose(1), await new.propose(1)) == (1, 2)
            await new.snapshot()
            await new.resign()
            assert (await propose(1), new.leader) == (3, "old")
            members.peers["third"] = members.url()
            await new.add_member("third", members.peers["third"])
            await members.open("third", Compared(), join=True)
            await until(lambda: len(new._node.membership.voters) == 3)
            await new.remove_member("third")  # the old member counts as present
            del members.peers["third"]
        async with members:
            old, new = await members.open_all()
            assert (await old.propose(1), await new.propose(1)) == (4, 5)

    members = Members(tmp_path / "data", ["old", "new"])
    asyncio.run(scenario())
