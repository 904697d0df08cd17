"""Our tools with a store behind a mapped port, as in Docker. It advertises a URL at which another store
responds, and both have the same ids, as all stores with default flags do. No tool may move to that other store."""

import asyncio
import time
from contextlib import ExitStack

import pytest

from etcdpy.testing.process import Process
from tests.support.cluster import Cluster, eventually
from tests.support.etcdctl import etcdpyctl
from tests.support.fake_docker import FakeDocker
from tests.support.forking import ETCDPYCTL
from tests.support.mirror import Mirror

OUTAGE_SECONDS = 2


@pytest.fixture
def other():
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture
def mapped(other):
    with Cluster(1, start=False) as cluster:
        twin, member = other.members[0], cluster.members[0]
        member.command += [f"--advertise-client-urls={twin.endpoint}", f"--initial-cluster=m1={twin.peer_url}"]
        member.command += [f"--initial-advertise-peer-urls={twin.peer_url}"]
        cluster.start()
        eventually(lambda: member.ask("/v2/members") == twin.ask("/v2/members"), "equal members")
        assert member.get("/").headers["X-Etcd-Cluster-Id"] == twin.get("/").headers["X-Etcd-Cluster-Id"]
        yield cluster


@pytest.fixture
def run(mapped, tmp_path_factory):
    """Starts `etcdpyctl` for the mapped store."""

    def run(line, **variables):
        tool = Process("etcdpyctl", tmp_path_factory.mktemp("tool"))
        tool.command = [ETCDPYCTL, *line.split()]
        tool.environment |= {"ETCDCTL_ENDPOINTS": mapped.endpoints[0], **variables}
        tool.start()
        stack.callback(tool.kill)
        return tool

    with ExitStack() as stack:
        yield run


def interrupt(cluster, meanwhile=lambda: None):
    cluster.kill()
    meanwhile()
    time.sleep(OUTAGE_SECONDS)
    cluster.start()


def write(cluster, value):
    with cluster.client() as v2, cluster.client_v3() as v3:
        v2.set("/a", value)
        v3.put("/a", value)


def position(cluster):
    """Each write changes it."""
    with cluster.client_v3() as v3:
        return cluster.members[0].get("/").headers["X-Etcd-Index"], v3.get_prefix("").revision


def test_the_watches_of_etcdpyctl_stay(mapped, other, run):
    write(mapped, "first")
    for _ in range(5):
        write(other, "wrong")
    watches = [run("watch --forever --after-index 1 /a"), run("v3 watch --rev 1 /a")]
    eventually(lambda: all("first" in one.log_text for one in watches), "first event")
    interrupt(mapped)
    write(mapped, "second")
    for one in watches:
        eventually(lambda one=one: "second" in one.log_text or "wrong" in one.log_text, "next event")
        assert "wrong" not in one.log_text


def test_the_registrar_stays(mapped, other, run, tmp_path):
    def has_entries(number):
        with mapped.client_v3() as v3:
            return v3.count("") == mapped.members[0].get("/s", recursive="true").body.count(b'"value"') == number

    async def scenario():
        docker, loop = FakeDocker({"a": "running"}), asyncio.get_running_loop()
        runner = await docker.serve(tmp_path / "docker")
        try:
            uri = mapped.endpoints[0].replace("http", "etcd")
            flags = "-ip 127.0.0.1 -ttl 30 -ttl-refresh 1 --format registrator,grpc"
            run(f"registrar {flags} {uri}/s", DOCKER_HOST=f"unix://{tmp_path}/docker")
            await asyncio.to_thread(eventually, lambda: has_entries(1), "first entry")
            await asyncio.to_thread(interrupt, mapped, lambda: loop.call_soon_threadsafe(docker.start, "b"))
            await asyncio.to_thread(eventually, lambda: has_entries(2) or position(other) != before, "second entry")
        finally:
            docker.end()
            await runner.cleanup()

    before = position(other)
    asyncio.run(scenario())
    assert position(other) == before


@pytest.mark.parametrize("side", ["source", "destination"])
def test_the_mirror_stays(mapped, other, side):
    """The other store is its other side, so it would copy a store to itself."""
    source, destination = (mapped, other) if side == "source" else (other, mapped)
    write(source, "first")
    with Mirror(source, destination) as mirror:
        mirror.wait_until_it_follows()
        interrupt(mapped, lambda: source is other and write(source, "meanwhile"))
        write(source, "second")
        before = position(source)
        code, _ = mirror.cut_over()
        assert (code, destination.members[0].get("/a").node["value"]) == (0, "second"), mirror.log
    assert position(source) == before


def test_the_commands_that_ask_each_member_use_the_given_url(mapped, other):
    other.kill()
    url = mapped.endpoints[0]
    assert f"got healthy result from {url}" in etcdpyctl(f"--endpoints {url} cluster-health").output
    assert "m1\tleader" in etcdpyctl(f"--endpoints {url} top --interval=0").output
    assert etcdpyctl(f"--endpoints {url} v3 status --cluster").output.startswith(url)


def test_each_of_several_mapped_members_is_asked_at_its_own_url(other):
    with Cluster(2, flags=[f"--advertise-client-urls={other.endpoints[0]}"]) as cluster:
        for member in cluster.members:
            eventually(
                lambda member=member: all(one["clientURLs"] for one in member.ask("/v2/members")["members"]), "URLs"
            )
        ids = {member.name: member.ask("/v2/stats/self")["id"] for member in cluster.members}
        output = etcdpyctl(f"--endpoints {','.join(cluster.endpoints)} cluster-health").output
        for member in cluster.members:
            assert f"member {ids[member.name]} is healthy: got healthy result from {member.endpoint}" in output
