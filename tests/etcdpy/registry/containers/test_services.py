"""registrator's rules for names, ids and addresses. The cases with `docker run` are those of its documentation."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.containers.services import Rules, services
from etcdpy.registry.instance import Instance

RULES = Rules("host", "192.168.1.102")
REDIS = Container("1", "redis.0", "progrium/redis", ports=(Port(6379, published=(("0.0.0.0", 10000),)),))
NGINX = Container(
    "2",
    "nginx.0",
    "progrium/nginx",
    ports=(Port(80, published=(("0.0.0.0", 8000),)), Port(443, published=(("0.0.0.0", 4443),))),
    addresses={"bridge": "172.17.0.2"},
)


def found(*containers: Container, rules: Rules = RULES) -> list[Instance]:
    return list(services({one.id: one for one in containers}, rules).values())


def places(*containers: Container, rules: Rules = RULES) -> dict[str, str]:
    """For each service its id and its address."""
    return {one.name: f"{one.id} {one.address}:{one.port}" for one in found(*containers, rules=rules)}


def test_a_service_with_defaults() -> None:
    """docker run --name redis.0 -p 10000:6379 progrium/redis"""
    expected = Instance("redis", "host:redis.0:6379", "192.168.1.102", 10000, host="host", registered=7)
    assert found(replace(REDIS, started=7)) == [expected]


@pytest.mark.parametrize("source", ["environment", "labels"])
def test_a_service_with_metadata(source: str) -> None:
    """docker run -e SERVICE_NAME=db -e SERVICE_TAGS=master,backups -e SERVICE_REGION=us2 …"""
    metadata = {"SERVICE_NAME": "db", "SERVICE_TAGS": "master,backups", "SERVICE_REGION": "us2", "SERVICES": "x"}
    change: dict[str, Any] = {source: metadata}
    (db,) = found(replace(REDIS, **change))
    assert (db.name, db.tags, db.attributes) == ("db", ["master", "backups"], {"region": "us2"})


def test_several_services_with_defaults() -> None:
    """docker run --name nginx.0 -p 4443:443 -p 8000:80 progrium/nginx"""
    assert places(NGINX) == {
        "nginx-443": "host:nginx.0:443 192.168.1.102:4443",
        "nginx-80": "host:nginx.0:80 192.168.1.102:8000",
    }


def test_several_services_with_metadata() -> None:
    metadata = {
        "SERVICE_443_NAME": "https",
        "SERVICE_443_ID": "https.12345",
        "SERVICE_443_SNI": "enabled",
        "SERVICE_80_NAME": "http",
        "SERVICE_TAGS": "www",
    }
    http, https = found(replace(NGINX, environment=metadata))
    assert (http.name, http.id, http.tags, http.attributes) == ("http", "host:nginx.0:80", ["www"], {})
    assert (https.name, https.id, https.tags, https.attributes) == ("https", "https.12345", ["www"], {"sni": "enabled"})


def test_a_common_name_of_several_services_gets_the_port() -> None:
    assert places(replace(NGINX, environment={"SERVICE_NAME": "web"})).keys() == {"web-80", "web-443"}


def test_a_label_wins_over_a_variable_and_a_port_over_both() -> None:
    environment = {"SERVICE_NAME": "image", "SERVICE_TAGS": "image", "SERVICE_6379_ZONE": "a"}
    labels = {"SERVICE_NAME": "user", "SERVICE_6379_TAGS": "port", "SERVICE_ZONE": "b", "SERVICE_80_NAME": "other"}
    (one,) = found(replace(REDIS, environment=environment, labels=labels))
    assert (one.name, one.tags, one.attributes) == ("user", ["port"], {"zone": "a"})


@pytest.mark.parametrize(
    ("image", "name"),
    [("redis", "redis"), ("registry:5000/team/web:1.2", "web"), ("web@sha256:0123", "web"), ("web:1@sha256:01", "web")],
)
def test_the_name_of_an_image(image: str, name: str) -> None:
    assert places(replace(REDIS, image=image)).keys() == {name}


def test_ignored_containers_and_ports() -> None:
    assert found(replace(NGINX, labels={"SERVICE_IGNORE": "true"})) == []
    assert places(replace(NGINX, labels={"SERVICE_443_IGNORE": "true"})).keys() == {"nginx-80"}
    assert len(found(replace(NGINX, labels={"SERVICE_IGNORE": ""}))) == 2


def test_an_empty_name_or_id_counts_as_none() -> None:
    assert found(replace(REDIS, labels={"SERVICE_NAME": "", "SERVICE_ID": ""})) == found(REDIS)


def test_explicit_names_only() -> None:
    rules = replace(RULES, explicit=True)
    assert found(replace(NGINX, labels={"SERVICE_TAGS": "a"}), rules=rules) == []
    assert places(replace(NGINX, labels={"SERVICE_80_NAME": "web"}), rules=rules).keys() == {"web"}


def test_a_udp_port() -> None:
    ports = tuple(Port(53, protocol, (("0.0.0.0", 53),)) for protocol in ("tcp", "udp"))
    dns = replace(REDIS, name="dns", image="dns", ports=ports)
    tcp, udp = found(dns)
    assert (tcp.name, tcp.id, tcp.protocol, tcp.tags) == ("dns-53", "host:dns:53", "tcp", [])
    assert (udp.name, udp.id, udp.protocol, udp.tags) == ("dns-53", "host:dns:53:udp", "udp", ["udp"])


def test_tags_of_the_container_and_of_the_command_line() -> None:
    (one,) = found(replace(REDIS, labels={"SERVICE_TAGS": r"a,/(;\,:-_)/,,b"}), rules=replace(RULES, tags=r"b,c\,d"))
    assert one.tags == ["a", "/(;,:-_)/", "b", "c,d"]


def test_checks_are_no_attributes() -> None:
    labels = {"SERVICE_CHECK_HTTP": "/", "SERVICE_6379_CHECK_INTERVAL": "1s"}
    assert found(replace(REDIS, labels=labels))[0].attributes == {}


def test_all_other_settings_are_attributes_with_names_in_lower_case() -> None:
    names = ("CHECKOUT", "DATA_CENTER", "6379_LOG_LEVEL", "80", "63_OTHER_PORT")
    labels = {f"SERVICE_{name}": "X" for name in names} | {"SERVICE_IGNORE": ""}
    expected = dict.fromkeys(("checkout", "data_center", "log_level", "80"), "X")
    assert found(replace(REDIS, labels=labels))[0].attributes == expected


def test_ports_that_are_only_exposed() -> None:
    exposed = replace(NGINX, ports=(Port(80, published=(("0.0.0.0", 8000),)), Port(443)))
    assert places(exposed) == {"nginx": "host:nginx.0:80 192.168.1.102:8000"}
    assert places(exposed, rules=replace(RULES, internal=True)) == {
        "nginx-80": "host:nginx.0:80 172.17.0.2:80",
        "nginx-443": "host:nginx.0:443 172.17.0.2:443",
    }


def test_a_port_that_is_published_on_one_address() -> None:
    local = replace(REDIS, ports=(Port(6379, published=(("10.0.0.5", 10000), ("10.0.0.6", 10001))),))
    assert places(local) == {"redis": "host:redis.0:6379 10.0.0.5:10000"}
    assert places(local, rules=replace(RULES, is_forced=True)) == places(local), "nobody listens at the other address"
    assert places(local, rules=replace(RULES, address="10.0.0.6")) == {"redis": "host:redis.0:6379 10.0.0.6:10001"}


@pytest.mark.parametrize("everywhere", ["", "0.0.0.0", "::"])
def test_a_port_that_is_published_on_all_addresses(everywhere: str) -> None:
    assert places(replace(REDIS, ports=(Port(6379, published=((everywhere, 10000),)),))) == places(REDIS)


def test_the_network_of_the_host() -> None:
    host = replace(REDIS, ports=(Port(6379),), network_mode="host")
    for rules in (RULES, replace(RULES, internal=True)):
        assert places(host, rules=rules) == {"redis": "host:redis.0:6379 192.168.1.102:6379"}


def test_a_network_of_the_user() -> None:
    """registrator combines the container's address with the port of the host, where nobody listens."""
    web = replace(REDIS, network_mode="mine", addresses={"a": "10.1.0.2", "mine": "10.2.0.2"})
    assert places(web) == {"redis": "host:redis.0:6379 192.168.1.102:10000"}
    assert places(web, rules=replace(RULES, internal=True)) == {"redis": "host:redis.0:6379 10.2.0.2:6379"}


@pytest.mark.parametrize("networks", [("mine", "bridge"), ("other",)])
def test_the_own_address_is_that_of_the_default_network_or_else_of_any(networks: tuple[str, ...]) -> None:
    web = replace(REDIS, network_mode="mine", addresses={name: name for name in networks})
    assert found(web, rules=replace(RULES, internal=True))[0].address == networks[-1]


def test_a_container_without_a_network_has_no_services() -> None:
    alone = replace(REDIS, ports=(Port(6379),), network_mode="none")
    assert found(alone) == []
    assert found(alone, rules=replace(RULES, internal=True)) == []


def test_the_network_of_another_container() -> None:
    app = Container("3", "app", "app", ports=(Port(80), Port(81)), network_mode="container:2")
    services = places(NGINX, app)
    assert services["app-80"] == "host:app:80 192.168.1.102:8000", "the neighbour has published this port"
    assert services["app-81"] == "host:app:81 172.17.0.2:81"
    for rules in (RULES, replace(RULES, internal=True)):
        assert places(replace(NGINX, network_mode="host"), app, rules=rules)["app-81"] == "host:app:81 192.168.1.102:81"
    local = replace(NGINX, ports=(Port(80, published=(("10.0.0.5", 8000),)),))
    assert places(local, app)["app-80"] == "host:app:80 10.0.0.5:8000"
    assert places(NGINX, app, rules=replace(RULES, internal=True))["app-80"] == "host:app:80 172.17.0.2:80"
    for port in (Port(80), Port(80, "udp", (("", 8000),))):
        assert places(replace(NGINX, ports=(port,)), app)["app-80"] == "host:app:80 172.17.0.2:80"


def test_an_address_in_a_label() -> None:
    rules = replace(RULES, address_label="ip", is_forced=True)
    assert places(replace(REDIS, labels={"ip": "10.9.0.7/24"}), rules=rules) == {
        "redis": "host:redis.0:6379 10.9.0.7:10000"
    }
    assert places(REDIS, rules=rules) == places(REDIS)
    assert found(replace(REDIS, labels={"ip": "10.9.0.7"}), rules=replace(rules, internal=True)), "Docker knows none"


@pytest.mark.parametrize(
    ("change", "health"),
    [
        ({}, "passing"),
        ({"health": "healthy"}, "passing"),
        ({"health": "starting"}, "critical"),
        ({"health": "unhealthy"}, "critical"),
        ({"status": "paused"}, "critical"),
    ],
)
def test_health(change: dict[str, Any], health: str) -> None:
    assert found(replace(REDIS, **change))[0].health == health


def test_two_containers_with_the_same_id_are_both_registered_and_the_older_one_keeps_it() -> None:
    one, two = (
        replace(REDIS, id=name, name=name, started=started, labels={"SERVICE_ID": "main"}, addresses={"bridge": name})
        for name, started in (("one", 1), ("two", 2))
    )

    def ids(*containers: Container) -> dict[str, str]:
        return {each.id: each.address for each in found(*containers, rules=replace(RULES, internal=True))}

    assert ids(one, two) == ids(two, one) == ids(one, replace(two, started=1)) == {"main": "one", "main-two": "two"}
    assert places(one, replace(two, image="db")).keys() == {"redis", "db"}


def test_a_container_writes_only_below_the_prefix() -> None:
    labels = {"SERVICE_NAME": "../../config", "SERVICE_ID": "../x"}
    assert places(replace(REDIS, labels=labels)) == {"config": "x 192.168.1.102:10000"}
    for name in ("..", "_registrars", "a/_b"):
        assert found(replace(REDIS, labels={"SERVICE_NAME": name})) == []
        assert found(replace(REDIS, labels={"SERVICE_ID": name})) == []


def test_a_label_with_a_huge_port_is_ignored() -> None:
    assert found(replace(REDIS, labels={f"SERVICE_{'9' * 5000}_NAME": "db"})) == found(REDIS)
