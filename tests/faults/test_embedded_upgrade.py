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
    def digest(self): return self.value
    def dump(self): yield str(self.value).encode()
    def load(self, pieces): self.value = int(b"".join(pieces))

async def main(peers, data_dir, join):
    assert cluster.__file__.startswith(os.getcwd())
    options = {"peers": json.loads(peers), "data_dir": data_dir, "join": join == "True"}
    async with cluster.open_member(Counter(), name="old", **options) as member:
        while line := await asyncio.to_thread(sys.stdin.readline):
            await member.ready()
            if not int(line):
                await member.snapshot()
            print(await member.propose(int(line)), flush=True)

asyncio.run(main(*sys.argv[1:]))
"""


class Compared(Counter):
    def digest(self):
        return self.value


@asynccontextmanager
async def old_member(checkout, members, join=False):
    """Yields its `propose`. The amount 0 also makes a snapshot."""

    async def propose(amount):
        process.stdin.write(b"%d\n" % amount)
        return int(await process.stdout.readline())

    command = sys.executable, "-c", PROGRAM, json.dumps(members.peers), members.directory / "old", str(join)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    process = await asyncio.create_subprocess_exec(*command, cwd=checkout, **pipes)
    try:
        yield propose
    finally:
        process.kill()
        await process.communicate()


@pytest.mark.parametrize("release", since("0.5.0"))
def test_a_cluster_is_founded_with_both_releases_and_upgraded(previous, tmp_path):  # noqa: F811
    async def scenario():
        async with members, old_member(previous, members) as propose:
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


@pytest.mark.parametrize("release", since("0.5.0")[1:])  # 0.5 has no `snapshot`
def test_snapshots_are_exchanged_in_both_directions_and_survive_a_rollback(previous, tmp_path):  # noqa: F811
    async def add(member, name):
        members.peers[name] = members.url()
        await member.add_member(name, members.peers[name])

    async def scenario():
        config = cluster.ReplicaConfig()
        async with members:
            new = await members.open("new", Compared(), config=config)
            await new.propose(5)
            await new.snapshot()
            await add(new, "old")
            async with old_member(previous, members, join=True) as propose:
                assert (await propose(1), await propose(0)) == (6, 6)
                await until(lambda: len(new._node.membership.voters) == 2)
                await new.resign()
                await add(new, "third")
                third = await members.open("third", Compared(), join=True, config=config)
                await third.ready()
                assert (await third.propose(1), third.leader) == (7, "old")
            async with Members(members.directory, "") as upgrade:
                upgraded = await upgrade.open("old", Compared(), peers=members.peers, config=config)
                await upgraded.ready()
                assert await upgraded.propose(1) == 8
                await upgraded.snapshot()
            async with old_member(previous, members) as propose:
                assert await propose(1) == 9

    members = Members(tmp_path / "data", ["new"])
    asyncio.run(scenario())
