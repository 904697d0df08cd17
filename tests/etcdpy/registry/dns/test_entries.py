"""The names and the records that an entry of the store gets."""

from __future__ import annotations

import json

import pytest

from etcdpy.registry.dns.entries import read_service
from tests.etcdpy.registry.dns.judge import WEB, answers, ask, zone_with


def test_a_service_has_the_addresses_of_its_passing_instances() -> None:
    zone = zone_with(WEB)
    assert answers(zone, "web.services.internal") == {"10.0.0.1", "10.0.0.2", "10.0.0.3"}
    assert answers(zone, "web.services.internal", "AAAA") == {"fd00::6"}


def test_critical_instances_are_included_only_on_request() -> None:
    sick = json.dumps(WEB["web/sick"])
    assert read_service(["web", "sick"], sick) is None
    found = read_service(["web", "sick"], sick, all=True)
    assert found is not None
    assert found.host == "10.0.0.9"


def test_a_part_of_a_service_is_found_by_tag_or_id() -> None:
    zone = zone_with(WEB)
    assert answers(zone, "v1.web.services.internal") == {"10.0.0.1"}
    assert answers(zone, "a.web.services.internal") == {"10.0.0.1"}
    assert answers(zone, "host1:web.2:80.web.services.internal") == {"10.0.0.1", "10.0.0.2"}, "a tag and an id"


def test_srv_records_have_the_port_and_a_host_with_the_address() -> None:
    zone = zone_with(WEB)
    response = ask(zone, "_web._tcp.services.internal", "SRV", payload=1232)
    hosts = {record.port: record.target for record in response.answer[0]}
    given = {found.name: found[0].to_text() for found in response.additional}
    assert {port: given[host] for port, host in hosts.items()} == {80: "10.0.0.1", 81: "10.0.0.2", 82: "fd00::6"}
    assert answers(zone, hosts[80].to_text()) == {"10.0.0.1"}
    assert answers(zone, hosts[82].to_text(), "AAAA") == {"fd00::6"}


def test_srv_records_can_be_asked_for_by_protocol() -> None:
    zone = zone_with(WEB)
    assert [record.port for record in ask(zone, "_web._udp.services.internal", "SRV").answer[0]] == [53]
    assert len(ask(zone, "web.services.internal", "SRV", payload=1232).answer[0]) == 4


def test_txt_records_have_the_attributes() -> None:
    zone = zone_with(WEB)
    assert answers(zone, "a.web.services.internal", "TXT") == {'"zone=east"'}
    assert answers(zone, "web.services.internal", "TXT") == {'"zone=east"', '"zone=west"', '"motd=x=y z"'}


def test_long_attributes_are_divided_and_too_long_ones_left_out() -> None:
    zone = zone_with({"web/a": {"address": "10.0.0.1", "port": 80, "attributes": {"a": "b" * 600, "c": "d" * 70_000}}})
    (record,) = ask(zone, "web.services.internal", "TXT", limit=65_535).answer[0]
    assert b"".join(record.strings) == b"a=" + b"b" * 600


def test_an_address_leads_back_to_its_services() -> None:
    zone = zone_with({**WEB, "db/1": "10.0.0.1:5432", "east/db/1": {"host": "10.0.0.1", "port": 1}})
    names = {"web.services.internal.", "db.services.internal.", "db.east.services.internal."}
    assert answers(zone, "1.0.0.10.in-addr.arpa", "PTR") == names
    assert answers(zone, "6" + ".0" * 29 + ".d.f.ip6.arpa", "PTR") == {"web.services.internal."}


@pytest.mark.parametrize(
    ("service", "name"),
    [
        ("web.api", "web.api"),
        ("my_app", "my_app"),
        ("my app", r"my\032app"),
        ("café", "café"),
        ("café", r"caf\195\169"),
        ("a" * 63, "a" * 63),
        ("any", "any"),
        ("ns", "1.ns"),
        ("addr", "addr"),
    ],
)
def test_services_with_unusual_names(service: str, name: str) -> None:
    assert answers(zone_with({f"{service}/1": "10.0.0.1:80"}), f"{name}.services.internal") == {"10.0.0.1"}


@pytest.mark.parametrize("service", ["a" * 64, ".", "a..b", "a" * 64 + ".b", "\ud800"])
def test_services_without_a_possible_name_do_no_harm(service: str) -> None:
    zone = zone_with({f"{service}/1": "10.0.0.1:80", "web/1": "10.0.0.2:80", "web/" + "x" * 300: "10.0.0.3:80"})
    assert answers(zone, "web.services.internal") == {"10.0.0.2", "10.0.0.3"}


def test_a_host_name_is_an_alias_and_the_target_of_srv() -> None:
    zone = zone_with({"db/1": {"address": "db.example.org", "port": 5432}})
    assert answers(zone, "db.services.internal") == {"db.example.org."}
    assert answers(zone, "db.services.internal", "CNAME") == {"db.example.org."}
    assert answers(zone, "db.services.internal", "SRV") == {"10 100 5432 db.example.org."}
