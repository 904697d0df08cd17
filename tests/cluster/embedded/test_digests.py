"""A snapshot stores its digest, so a faulty `load` can't destroy data even if it runs on all members."""

import asyncio

import pytest

import cluster
from tests.cluster.embedded.test_comparison import Compared, Frozen, Redefined
from tests.support.embedded import QUICK, Counter, Members, leader_first


class Forgetful(Compared):
    def load(self, pieces):
        self.value = 0


class Incomplete(Compared):
    def load(self, pieces):
        self.value = None  # so `digest` fails


async def stopped_at_100(tmp_path, names, kind=Compared):
    async with Members(tmp_path, names) as members:
        running = await leader_first([await members.open(name, kind()) for name in names])
        await running[0].propose(100)
        for member in await leader_first(running):
            await member.snapshot()
    return members


def snapshots_in(directory):
    return {path: path.read_bytes() for path in directory.rglob("*.snap")}


@pytest.mark.parametrize(("names", "kind"), [("a", Frozen), pytest.param("abc", Compared, marks=pytest.mark.long)])
def test_a_load_that_drops_data_stops_every_member_and_the_corrected_program_recovers(tmp_path, names, kind):
    async def scenario():
        members = await stopped_at_100(tmp_path, names, kind)
        before = snapshots_in(tmp_path)
        async with members:
            for name in names:
                for faulty, version in (Forgetful, "0.1"), (Forgetful, "0.2"), (Incomplete, "0.1"):
                    with pytest.raises(cluster.StateDiffers, match=r"saved with digest 100.*digest_version"):
                        await members.open(name, faulty(), config=QUICK._replace(version=version))
            with pytest.raises(cluster.StateDiffers):
                await cluster.force_new_cluster(Forgetful(), data_dir=tmp_path / "a")
            assert snapshots_in(tmp_path) == before != {}
            running = await leader_first([await members.open(name, kind()) for name in names])
            assert {(await one.read()).value for one in running} == {100}

    asyncio.run(scenario())


@pytest.mark.long
def test_a_snapshot_from_the_leader_is_verified(tmp_path):
    async def scenario():
        async with await stopped_at_100(tmp_path, "a") as members:
            a = await members.open("a", Compared())
            members.peers["b"] = members.url()
            await a.add_member("b", members.peers["b"])
            async with Members(tmp_path, "") as faulty:
                b = await faulty.open("b", Forgetful(), peers=members.peers, join=True)
                with pytest.raises(cluster.StateDiffers, match="saved with digest 100"):
                    await asyncio.wait_for(b.wait(), 30)
            assert await (await members.open("b", Compared())).propose(1) == 101

    asyncio.run(scenario())


@pytest.mark.long
def test_a_digest_can_be_added_redefined_rolled_back_and_removed(tmp_path):
    class RedefinedAndForgetful(Redefined, Forgetful):
        pass

    async def scenario():
        members = await stopped_at_100(tmp_path, "a", Counter)
        for expected, kind in enumerate([Compared, Redefined, Compared, Counter, Redefined], 101):
            async with members:
                assert await (await members.open("a", kind())).propose(1) == expected
        async with members:
            with pytest.raises(cluster.StateDiffers):
                await members.open("a", RedefinedAndForgetful())

    asyncio.run(scenario())
