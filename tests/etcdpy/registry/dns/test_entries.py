"""The names and the records that an entry of the store gets."""

from __future__ import annotations

import json
from typing import Any

import pytest

from etcdpy.registry.dns.entries import Encoder, Service, read_service
from etcdpy.registry.dns.noted import NotedZone
from tests.etcdpy.registry.dns.judge import DOMAIN, WEB, answers, ask, zone_with


def test_a_service_has_the_addresses_of_its_passing_instances() -> None:
    zone = zone_with(WEB)
    assert answers(zone, "web.services.internal") == {"10.0.0.1", "10.0.0.2", "10.0.0.3"}
    assert answers(zone, "web.services.internal", "AAAA") == {"fd00::6"}


def test_critical_instances_are_included_only_on_request() -> None:
    sick = json.dumps(WEB["web/sick"])
    assert read_service(["web", "sick"], sick) is None
    zone = zone_with({})
    zone.put("web/sick", Encoder(DOMAIN, 5, all=True).encode(["web", "sick"], sick))
    assert answers(zone, "web.services.internal") == {"10.0.0.9"}


def test_a_part_of_a_service_is_found_by_tag_or_id() -> None:
    zone = zone_with(WEB)
    assert answers(zone, "v1.web.services.internal") == {"10.0.0.1"}
    assert answers(zone, "a.web.services.internal") == {"10.0.0.1"}
    assert answers(zone, "host1:web.2:80.web.services.internal") == {"10.0.0.1", "10.0.0.2"}, "a tag and an id"


@pytest.mark.parametrize("value", ["10.0.0.1:{}", '{{"host": "10.0.0.1", "port": {}}}'])
def test_a_container_is_found_by_its_plain_names_whatever_its_ports(value):
    ports = {"web-80/h:front:80": 8080, "web-443/h:front:443-3fa9c1": 8443, "web-80/h:front:80:udp": 8081}
    zone = zone_with({key: value.format(port) for key, port in ports.items()})
    for name in ("web", "front", "web-80", "web-443"):
        assert answers(zone, f"{name}.{DOMAIN}") == {"10.0.0.1"}
    for name, expected in (("_web._tcp", {8080, 8443}), ("_front._udp", {8081}), ("*", {8080, 8081, 8443})):
        assert {one.port for one in ask(zone, f"{name}.{DOMAIN}", "SRV", payload=1232).answer[0]} == expected


def test_a_plain_name_never_changes_the_answers_for_a_service():
    view = NotedZone(zone := zone_with({}), Encoder(DOMAIN, 5))
    for key, value in {"db/1": "10.0.0.1:1", "nginx/h:db:80": "10.0.0.2:80", "shard-1/h:x:80": "10.0.0.3:80"}.items():
        view.put(key, view.encode(key.split("/"), value))
    assert answers(zone, f"db.{DOMAIN}") == {"10.0.0.1"}
    assert not ask(zone, f"shard.{DOMAIN}").answer, "1 is not its port"
    view.put("db/1", None)
    assert answers(zone, f"db.{DOMAIN}") == {"10.0.0.2"}


def test_srv_records_have_the_port_and_a_host_with_the_address() -> None:
    zone = zone_with(WEB)
    response = ask(zone, "_web._tcp.services.internal", "SRV", payload=1232)
    hosts = {record.port: record.target for record in response.answer[0]}
    given = {found.name: found[0].to_text() for found in response.additional}
    assert {port: given[host] for port, host in hosts.items()} == {80: "10.0.0.1", 81: "10.0.0.2", 82: "fd00::6"}
    assert answers(zone, hosts[80].to_text()) == {"10.0.0.1"}
    assert answers(zone, hosts[80].to_text(), "ANY") == {"10.0.0.1"}
    assert answers(zone, hosts[82].to_text(), "AAAA") == {"fd00::6"}
    assert hosts[82].to_text() == f"fd00{'-0000' * 6}-0006.addr.services.internal.", "a valid name for a host"


def test_srv_records_can_be_asked_for_by_protocol() -> None:
    zone = zone_with(WEB)
    assert [record.port for record in ask(zone, "_web._udp.services.internal", "SRV").answer[0]] == [53]
    assert len(ask(zone, "web.services.internal", "SRV", payload=1232).answer[0]) == 4


def test_txt_records_have_the_attributes() -> None:
    zone = zone_with(WEB)
    assert answers(zone, "a.web.services.internal", "TXT") == {'"zone=east"'}
    assert answers(zone, "web.services.internal", "TXT") == {'"zone=east"', '"zone=west"', '"motd=x=y z"'}


def test_long_attributes_are_divided_and_too_long_ones_left_out() -> None:
    zone = zone_with({"web/a": {"address": "10.0.0.1", "port": 80, "attributes": {"a": "é" * 300, "c": "d" * 70_000}}})
    (record,) = ask(zone, "web.services.internal", "TXT", limit=65_535).answer[0]
    assert b"".join(record.strings) == b"a=" + "é".encode() * 300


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


def test_a_host_name_is_the_target_of_srv() -> None:
    zone = zone_with({"db/1": {"address": "db.example.org", "port": 5432}})
    assert answers(zone, "db.services.internal", "CNAME") == set()
    assert answers(zone, "db.services.internal", "SRV") == {"10 100 5432 db.example.org."}


@pytest.mark.parametrize(("service", "name"), [("café/1", "xn--caf-dma"), ("alone", "alone")])
def test_an_address_leads_back_to_one_name_that_programs_accept(service: str, name: str) -> None:
    assert answers(zone_with({service: {"host": "10.0.0.1"}}), "1.0.0.10.in-addr.arpa", "PTR") == {f"{name}.{DOMAIN}."}


def test_all_records_of_a_skydns_entry_have_its_ttl() -> None:
    fields = {"ttl": 86_400, "text": "hello"}
    zone = zone_with({"web/1": {"host": "10.0.0.1", **fields}, "db/1": {"host": "example.org", "ttl": 86_400}})
    questions = ((f"web.{DOMAIN}", "ANY"), (f"db.{DOMAIN}", "CNAME"), ("1.0.0.10.in-addr.arpa", "PTR"))
    assert [found.ttl for question in questions for found in ask(zone, *question).answer] == [86_400] * 5


@pytest.mark.parametrize(
    ("field", "value"),
    [("priority", 65_536), ("weight", 65_536), ("weight", -1), ("weight", True), ("ttl", 2**31), ("text", 7)],
)
def test_an_invalid_field_of_skydns_gets_its_default(field: str, value: object) -> None:
    assert read_service(["web", "1"], json.dumps({"host": "a", field: value})) == Service([], "a", tags=[], group="")


def test_the_largest_numbers_of_skydns() -> None:
    fields: dict[str, Any] = {"host": "a", "priority": 65_535, "weight": 65_535, "ttl": 2**31 - 1}
    assert read_service(["web", "1"], json.dumps(fields)) == Service([], tags=[], group="", **fields)


@pytest.mark.parametrize(
    "value", ["7", "[]", "{", '{"a":' * 100_000, '{"host": "a..b"}'], ids=["number", "list", "cut", "deep", "bad host"]
)
def test_a_value_that_is_no_entry_has_no_names(value: str) -> None:
    encoder = Encoder(DOMAIN, 5)
    assert encoder.encode(["web", "1"], value) == encoder.encode_reverse(["in-addr", "10"], value) == {}


@pytest.mark.parametrize(("fields", "ttl"), [({}, 5), ({"ttl": 60}, 60)])
def test_a_reverse_record_of_skydns(fields: dict[str, int], ttl: int) -> None:
    zone, path = zone_with({}), ["in-addr", "10", "0", "0", "7"]
    zone.put("key", Encoder(DOMAIN, 5).encode_reverse(path, json.dumps({"host": "example.org", **fields})))
    (found,) = ask(zone, "7.0.0.10.in-addr.arpa", "PTR").answer
    assert (found.ttl, found[0].to_text()) == (ttl, "example.org.")


def test_tags_and_protocols_belong_to_the_whole_name_of_a_service() -> None:
    zone = zone_with({"east/web/1": WEB["web/a"]})
    assert answers(zone, f"v1.web.east.{DOMAIN}") == answers(zone, f"_web.east._tcp.{DOMAIN}") == {"10.0.0.1"}


def test_only_records_of_skydns_need_no_directory() -> None:
    assert Encoder(DOMAIN, 5).encode(["web"], "10.0.0.1:80") == {}
