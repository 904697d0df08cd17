"""Containers that are no services: those of `compose run`, the infra container of a pod, and the registrar's own."""

from dataclasses import replace

import pytest

from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.containers.names import Naming
from etcdpy.registry.containers.services import Rules, find

RULES = Rules("host", "10.0.0.1")
WEB = Container(
    "0123456789abcdef", "a", "web", ports=(Port(80, "tcp", (("", 8080),)),), addresses={"net": "172.17.0.2"}
)


def found(*containers, **rules):
    return find({one.id: one for one in containers}, replace(RULES, **rules))


def test_a_one_off_container_counts_only_with_its_published_ports():
    one_off = replace(WEB, labels={"com.docker.compose.oneoff": "True", "SERVICE_NAME": "shop"})
    assert found(one_off).plans
    assert not found(one_off, internal=True).plans
    assert not found(replace(one_off, network_mode="host", ports=(Port(80),))).plans
    assert found(replace(WEB, labels={"com.docker.compose.oneoff": "False"}), internal=True).plans


@pytest.mark.parametrize(
    ("name", "image"),
    [("a", "localhost/podman-pause:4.3.1-0"), ("a", "images.k8s.example/pause:3.5"), ("0123456789ab-infra", "")],
)
def test_the_infra_container_of_a_pod_only_lends_its_network(name, image):
    member = Container("b", "my-infra", "team/pause", network_mode=f"container:{WEB.id}", ports=(Port(80),))
    [instance] = found(replace(WEB, name=name, image=image), member).plans
    assert (instance.id, instance.port) == ("host:my-infra:80", 8080)


@pytest.mark.parametrize(
    ("rules", "warns"),
    [
        ({"address": "172.17.0.9"}, True),
        ({"host": "fedcba987654"}, True),
        ({"address": "172.17.0.9", "is_forced": True}, False),
        ({"address": "172.17.0.9", "internal": True}, False),
        ({}, False),
    ],
)
def test_a_registrar_on_a_bridge_asks_for_the_address_of_the_host(rules, warns):
    own = Container("fedcba9876543210", "registrar", "registrator", addresses={"bridge": "172.17.0.9"})
    assert any("-ip " in line for line in found(WEB, own, **rules).warnings) == warns


@pytest.mark.parametrize("variable", ["SERVICE_NAME", "SERVICE_80_NAME"])
def test_for_an_agent_a_one_off_container_does_not_inherit_the_name_of_its_service(variable):
    one_off = replace(WEB, labels={"com.docker.compose.oneoff": "True"}, environment={variable: "pay"})
    (instance,) = found(one_off, naming=Naming.IDENTITY).plans
    assert {instance.name, *(bid.name for bid in instance.bids)} == {one_off.name}
    assert [one.name for one in found(one_off).plans] == ["pay"], "registrator's rule stays"
