"""A script that waits for a member's health goes on at once, and looks for the member in the member list."""

import asyncio

import pytest

from cluster.node import ClusterNode
from tests.support import in_process
from tests.support.waiting import until

pytestmark = pytest.mark.plain


@pytest.fixture
def held(monkeypatch):
    """Holds back the publications. The cluster's start waits only for its leader."""
    held, publish = [], ClusterNode.publish

    async def elect(cluster):
        await until(lambda: held and cluster.members[0].server.node.is_leader, "a leader")

    monkeypatch.setattr(ClusterNode, "publish", lambda *arguments: held.append(lambda: publish(*arguments)))
    monkeypatch.setattr(in_process.Cluster, "settle", elect)
    return held


@pytest.mark.parametrize("path", ["/health", "/readyz"])
def test_a_healthy_member_has_its_client_urls_in_the_member_list(tmp_path, held, monkeypatch, path):
    async def scenario(cluster):
        (member,) = cluster.members
        check = asyncio.create_task(member.request("GET", path))
        for _ in range(5):  # these need the majority, too, and begin later
            assert (await member.get("/", quorum="true")).status == 200
        assert (await member.request("GET", "/livez")).status == 200
        assert not check.done()
        held[0]()
        assert (await check).status == 200
        assert member.server.node.membership.members[0].client_urls == (member.url,)

    monkeypatch.setattr("etcdpy.member.publication.WAIT_SECONDS", 3600)
    in_process.run(tmp_path, scenario, size=1)


def test_a_member_that_cannot_publish_becomes_ready_anyway(tmp_path, held, monkeypatch):
    """With a full disk, it can still serve reads and deletions."""

    async def scenario(cluster):
        (member,) = cluster.members
        assert (await member.request("GET", "/readyz")).status == 200
        assert member.server.node.membership.members[0].client_urls == ()

    monkeypatch.setattr("etcdpy.member.publication.WAIT_SECONDS", 0.05)
    in_process.run(tmp_path, scenario, size=1)
