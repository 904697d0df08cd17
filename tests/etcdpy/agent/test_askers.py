"""An answer waits until its client is known. tests/docker/test_agent_names.py has real containers."""

import asyncio

from etcdpy.agent.directory import Directory
from etcdpy.agent.docker.askers import Askers
from etcdpy.agent.docker.compose_names import ComposeNames
from etcdpy.registry.containers.container import Container
from etcdpy.registry.dns.wire import encode_name
from tests.etcdpy.registry.test_naming import compose

INSIDE, OUTSIDE = "192.0.2.130", "203.0.113.9"


class Docker:
    holder = "app"

    async def networks(self):
        return [{"Id": "net", "IPAM": {"Config": [{"Subnet": "192.0.2.128/25"}]}}]

    async def attached(self, _):
        return {INSIDE: self.holder}

    async def labelled(self, *_):
        return {id: Container(id, f"shop-{id}-1", "image", labels=compose("shop", id)) for id in ("app", "redis")}


def test_a_container_that_the_registrar_does_not_know_is_identified_and_so_is_the_heir_of_its_address():
    async def scenario():
        askers = Askers()
        known = askers.identify(INSIDE)
        askers.use(docker := Docker())
        await known
        assert encode_name("redis") in askers.scopes[INSIDE].is_private
        assert encode_name("shop-redis-1") not in askers.scopes[INSIDE].is_private
        docker.holder = "in-no-project"
        await askers.identify(INSIDE)
        assert INSIDE not in askers.scopes
        await askers.identify(OUTSIDE)
        assert askers.identify(OUTSIDE) is None

    asyncio.run(scenario())


def test_a_container_on_an_overlay_network_is_identified_once_by_its_gateway_address():
    async def scenario():
        askers = Askers()
        askers.use(Docker())
        app = Container("app", "shop-app-1", "image", addresses={"mesh": "10.0.1.2"}, labels=compose("shop", "app"))
        askers.show({"app": app})
        await askers.identify(INSIDE)
        assert (askers.identify(INSIDE), askers.scopes[INSIDE].project) == (None, encode_name("shop"))
        askers.show({})
        assert askers.identify(INSIDE) is not None

    asyncio.run(scenario())


def test_no_answer_waits_on_the_default_bridge_where_musl_takes_the_fastest():
    async def scenario():
        askers, docker = Askers(), Docker()
        await askers.refresh(docker, (await docker.networks())[0])
        assert askers.identify(INSIDE) is None

    asyncio.run(scenario())


def test_a_hanging_docker_does_not_hold_up_each_answer(monkeypatch):
    async def scenario():
        askers, docker = Askers(), Docker()
        docker.networks = asyncio.Event().wait
        askers.use(docker)
        await askers.identify(INSIDE)
        assert askers.identify(INSIDE) is None

    monkeypatch.setattr("etcdpy.agent.docker.askers.WAIT_SECONDS", 0.01)
    asyncio.run(scenario())


def test_a_damaged_line_costs_no_other_compose_name(tmp_path):
    (directory := Directory(tmp_path)).compose_names.write_bytes(b"a..b\n" + b"\0" * 300 + b"\nAPI.shop\r\n")
    assert [*ComposeNames(directory).names] == [encode_name("api.shop")]
