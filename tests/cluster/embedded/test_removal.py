"""`remove_member` protects the quorum."""

import asyncio

import pytest

import cluster
from tests.support.embedded import QUICK, Members, leader_first


@pytest.mark.parametrize("fault", ["stopped", "silent"])
@pytest.mark.long
def test_a_removal_that_loses_the_quorum_needs_force(tmp_path, monkeypatch, fault):
    monkeypatch.setattr("cluster.embedded.member.PRESENCE_SECONDS", 0)

    async def scenario():
        async with Members(tmp_path, "abc") as members:
            config = QUICK._replace(strict_reconfig=True)
            names = dict(zip(await members.open_all(config=config), "abc", strict=True))
            leader, healthy, down = await leader_first(names)
            if fault == "stopped":
                await down.close()
            else:  # like a paused process, it keeps its connections
                down._node.calls.serve("present", lambda request, respond: None)
            with pytest.raises(cluster.Unhealthy, match=f"no response from '{names[down]}'.*force=True"):
                await leader.remove_member(names[healthy])
            assert await healthy.propose(1) == 1
            await leader.remove_member(names[healthy], force=True)
            assert names[healthy] not in leader.peers

    asyncio.run(scenario())


@pytest.mark.long
def test_an_added_member_that_never_started_does_not_count(tmp_path):
    async def scenario():
        async with Members(tmp_path, "ab") as members:
            a, _ = await members.open_all()
            await a.add_member("c", members.url())
            await a.remove_member("b")
            assert (sorted(a.peers), await a.propose(1)) == (["a", "c"], 1)

    asyncio.run(scenario())
