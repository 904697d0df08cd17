"""A script that waits for a member's health goes on at once, and looks for the member in the member list."""

import asyncio
import sys
import uuid

import pytest

from cluster.node import ClusterNode
from etcdpy.server.monitoring import health_socket
from tests.support import in_process
from tests.support.waiting import until

pytestmark = pytest.mark.plain


@pytest.fixture
def held(monkeypatch):
    """Holds back the publications. The cluster's start waits only for its leader, and probes have an hour."""
    held, publish = [], ClusterNode.publish

    async def elect(cluster):
        await until(lambda: held and cluster.members[0].server.node.is_leader, "a leader")

    monkeypatch.setattr(ClusterNode, "publish", lambda *arguments: held.append(lambda: publish(*arguments)))
    monkeypatch.setattr(in_process.Cluster, "settle", elect)
    monkeypatch.setattr("etcdpy.server.monitoring.health.HEALTH_SECONDS", 3600)
    monkeypatch.setattr(health_socket, "MAJORITY_SECONDS", 3600)
    return held


async def is_healthy(member, probe):
    if probe == "HEALTHCHECK":
        return await asyncio.to_thread(health_socket.main) == health_socket.HEALTHY
    return (await member.request("GET", probe)).status == 200


ON_LINUX = pytest.mark.skipif(sys.platform != "linux", reason="the image runs on Linux")


@pytest.mark.parametrize("probe", ["/health", "/readyz", pytest.param("HEALTHCHECK", marks=ON_LINUX)])
def test_a_healthy_member_has_its_client_urls_in_the_member_list(tmp_path, held, monkeypatch, probe):
    async def scenario(cluster):
        (member,) = cluster.members
        check = asyncio.create_task(is_healthy(member, probe))
        for _ in range(5):  # these need the majority, too, and begin later
            assert (await member.get("/", quorum="true")).status == 200
        assert (await member.request("GET", "/livez")).status == 200
        assert not check.done()
        held[0]()
        assert await check
        assert member.server.node.membership.members[0].client_urls == (member.url,)

    monkeypatch.setattr("etcdpy.server.member.publication.WAIT_SECONDS", 3600)
    if probe == "HEALTHCHECK":
        monkeypatch.setenv(health_socket.VARIABLE, uuid.uuid4().hex)
    in_process.run(tmp_path, scenario, size=1)


def test_a_member_that_cannot_publish_becomes_ready_anyway(tmp_path, held, monkeypatch):
    """With a full disk, it can still serve reads and deletions."""

    async def scenario(cluster):
        (member,) = cluster.members
        assert await is_healthy(member, "/readyz")
        assert member.server.node.membership.members[0].client_urls == ()

    monkeypatch.setattr("etcdpy.server.member.publication.WAIT_SECONDS", 0.05)
    in_process.run(tmp_path, scenario, size=1)
