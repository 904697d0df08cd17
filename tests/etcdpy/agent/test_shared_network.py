"""`agent run --network`. tests/docker/test_agent_network.py has real containers."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from etcdpy.agent.docker.network import SharedNetwork, parse_network
from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.containers.names import Naming
from etcdpy.registry.containers.services import Rules, find
from etcdpy.registry.formats import Format, write
from tests.etcdpy.registry.dns.judge import DOMAIN, answers, zone_with

RULES = Rules("h", "10.0.0.1", True, label_tags=("traefik",), naming=Naming.IDENTITY, network="mesh")
ATTACHED, PUBLISHED = {"bridge": "172.17.0.2", "mesh": "10.200.1.2"}, (Port(8000, "tcp", (("", 8001),)),)
TRAEFIK_PORT = "traefik.http.services.api.loadbalancer.server.port"


def found(**fields):
    neighbour = Container("pod", "pod", "image", addresses=ATTACHED, labels={"SERVICE_IGNORE": "yes"})
    return find({"pod": neighbour, "api": Container("api", "api", "image", **{"addresses": ATTACHED} | fields)}, RULES)


@pytest.mark.parametrize(
    ("fields", "places"),
    [
        ({"ports": PUBLISHED}, ["10.200.1.2:8000"]),
        ({"labels": {"SERVICE_80_CHECK_HTTP": "/", "SERVICE_99999_NAME": "x"}}, ["10.200.1.2:80"]),
        ({"ports": (Port(80), Port(443))}, ["10.200.1.2:80", "10.200.1.2:443"]),
        ({"labels": {TRAEFIK_PORT: "80", "traefik.docker.network": "bridge"}}, ["10.200.1.2:80"]),
        ({"ports": (Port(80),), "addresses": {}, "network_mode": "container:pod"}, ["10.200.1.2:80"]),
        ({"ports": PUBLISHED, "addresses": {"shop_mesh": "172.18.0.2"}}, ["10.0.0.1:8001"]),
        ({"ports": (Port(80),), "addresses": {"bridge": "172.17.0.2"}}, []),
        ({"labels": {"com.docker.compose.oneoff": "True"}}, []),
    ],
)
def test_only_an_attached_container_is_registered_with_its_own_address_and_ports(fields, places):
    assert [write(one, Format.REGISTRATOR) for one in found(**fields).plans] == places


def test_a_container_without_a_port_gets_an_address_record_but_no_srv_record_and_no_route():
    (instance,) = found(labels={"traefik.enable": "true"}).plans
    zone = zone_with({f"api/{instance.id}": write(instance, Format.JSON)})
    assert (answers(zone, f"api.{DOMAIN}"), answers(zone, f"api.{DOMAIN}", "SRV")) == ({"10.200.1.2"}, set())
    assert instance.tags == []


def test_a_check_without_a_port_fails_and_says_why():
    result = found(labels={"SERVICE_CHECK_TCP": "true"})
    assert [one.health for one in result.plans] == ["critical"]
    assert "SERVICE_CHECK_TCP needs a port" in str(result.warnings)


@pytest.mark.parametrize("name", ["", "host", "none", "a,b", "10.0.0.0/24", "--init"])
def test_an_impossible_network_is_refused(name):
    with pytest.raises(ValueError, match=repr(name)):
        parse_network(name)


@pytest.mark.parametrize("is_in_swarm", [False, True])
def test_a_missing_network_is_a_problem_unless_it_may_be_an_unused_overlay(is_in_swarm):
    network, daemon = SharedNetwork("mesh"), AsyncMock(**{"may_be_in_swarm.return_value": is_in_swarm})
    asyncio.run(network.inspect(daemon, [{"Name": "bridge"}]))
    assert bool(network.problem) != is_in_swarm
    for driver, subnet in (("bridge", "10.1.0.0/24"), ("overlay", "")):
        listed = {"Name": "mesh", "Driver": driver, "IPAM": {"Config": [{"Subnet": "10.1.0.0/24"}]}}
        asyncio.run(network.inspect(daemon, [listed]))
        assert (network.problem, network.subnet) == ("", subnet)
