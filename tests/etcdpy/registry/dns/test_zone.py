"""The names of a service, and the records at each of them."""

from __future__ import annotations

import json
from collections import Counter
from ipaddress import IPv4Address
from typing import Any

import dns.rcode
import pytest

from etcdpy.registry.dns.entries import read_service
from etcdpy.registry.dns.wire import AAAA, ANY, SRV, TCP_BYTES, A, address_record, encode_name
from etcdpy.registry.dns.zone import Zone
from tests.etcdpy.registry.dns.judge import DOMAIN, answers, ask, change, zone_with

WEB: dict[str, Any] = {
    "web/a": {"address": "10.0.0.1", "port": 80, "tags": ["v1", "host1:web.2:80"], "attributes": {"zone": "east"}},
    "web/host1:web.2:80": {"address": "10.0.0.2", "port": 81, "attributes": {"zone": "west", "motd": "x=y z"}},
    "web/six": {"address": "fd00::6", "port": 82, "tags": ["v1"]},
    "web/sick": {"address": "10.0.0.9", "port": 80, "tags": ["v1"], "health": "critical"},
    "web/u": {"address": "10.0.0.3", "port": 53, "protocol": "udp"},
}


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


def test_case_and_escaped_dots_make_no_difference() -> None:
    zone = zone_with({"Web/Host1:web.2:80": "10.0.0.2:80"})
    assert answers(zone, "wEB.Services.INTERNAL") == {"10.0.0.2"}
    assert answers(zone, r"host1:WEB\.2:80.web.services.internal") == {"10.0.0.2"}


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


def test_any_has_all_types() -> None:
    response = ask(zone_with(WEB), "a.web.services.internal", "ANY")
    assert {found.rdtype.name for found in response.answer} == {"A", "SRV", "TXT"}


def test_an_address_leads_back_to_its_services() -> None:
    zone = zone_with({**WEB, "db/1": "10.0.0.1:5432", "east/db/1": {"host": "10.0.0.1", "port": 1}})
    names = {"web.services.internal.", "db.services.internal.", "db.east.services.internal."}
    assert answers(zone, "1.0.0.10.in-addr.arpa", "PTR") == names
    assert answers(zone, "6" + ".0" * 29 + ".d.f.ip6.arpa", "PTR") == {"web.services.internal."}


@pytest.mark.parametrize("name", ["9.0.0.10.in-addr.arpa", "0.0.10.in-addr.arpa", "in-addr.arpa"])
def test_other_addresses_are_outside(name: str) -> None:
    assert ask(zone_with(WEB), name, "PTR").rcode() == dns.rcode.REFUSED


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


def test_a_service_and_a_tag_with_the_same_name_both_answer() -> None:
    zone = zone_with({"v1.web/1": "10.0.0.1:80", "web/1": {"address": "10.0.0.2", "port": 80, "tags": ["v1"]}})
    assert answers(zone, "v1.web.services.internal") == {"10.0.0.1", "10.0.0.2"}


# Registered host names


def test_a_host_name_is_an_alias_and_the_target_of_srv() -> None:
    zone = zone_with({"db/1": {"address": "db.example.org", "port": 5432}})
    assert answers(zone, "db.services.internal") == {"db.example.org."}
    assert answers(zone, "db.services.internal", "CNAME") == {"db.example.org."}
    assert answers(zone, "db.services.internal", "SRV") == {"10 100 5432 db.example.org."}


def test_an_alias_for_another_service_is_followed() -> None:
    zone = zone_with({"db/1": {"address": "web.services.internal.", "port": 1}, "web/1": "10.0.0.1:80"})
    response = ask(zone, "db.services.internal")
    assert [found.to_text() for found in response.answer] == [
        "db.services.internal. 5 IN CNAME web.services.internal.",
        "web.services.internal. 5 IN A 10.0.0.1",
    ]
    assert answers(zone, "db.services.internal", "AAAA") == {"web.services.internal."}


def test_only_one_alias_is_given_and_none_beside_an_address() -> None:
    zone = zone_with({"db/1": {"address": "a.example", "port": 1}, "db/2": {"address": "b.example", "port": 1}})
    for kind in ("A", "CNAME"):
        found = {frozenset(answers(zone, "db.services.internal", kind)) for _ in range(100)}
        assert found == {frozenset({"a.example."}), frozenset({"b.example."})}
    change(zone, {"db/3": "10.0.0.3:1"})
    assert answers(zone, "db.services.internal") == {"10.0.0.3"}
    assert answers(zone, "db.services.internal", "AAAA") == answers(zone, "db.services.internal", "CNAME") == set()


def test_aliases_in_a_circle_end() -> None:
    zone = zone_with(
        {
            "a/1": {"address": "b.services.internal", "port": 1},
            "b/1": {"address": "a.services.internal", "port": 1},
            "c/1": {"address": "gone.services.internal", "port": 1},
        }
    )
    assert len(ask(zone, "a.services.internal").answer) <= 8
    assert ask(zone, "c.services.internal").rcode() == dns.rcode.NXDOMAIN


def test_an_alias_that_leads_back_never_hides_another_one() -> None:
    zone = zone_with(
        {
            "a/1": {"address": "a.services.internal", "port": 1},
            "a/2": {"address": "a.example", "port": 1},
            "b/1": {"address": "a.services.internal", "port": 1},
        }
    )
    for _ in range(100):
        assert answers(zone, "a.services.internal") == answers(zone, "a.services.internal", "CNAME") == {"a.example."}
        assert answers(zone, "b.services.internal") == {"a.services.internal.", "a.example."}


# SkyDNS records

RAILS = {
    "east/production/rails/1": {"host": "service1.example.com", "port": 8080},
    "west/production/rails/2": {"host": "10.0.1.124", "port": 8080, "priority": 20, "weight": 7, "ttl": 60},
    "east/staging/rails/4": {"host": "10.0.1.125", "port": 8080},
    "east/staging/rails/6": {"host": "2003::8:1", "port": 8080, "text": "hello"},
    "alone": {"host": "10.0.1.126"},
    "note/1": {"text": "no host"},
}


def test_skydns_records_are_found_at_each_depth() -> None:
    zone = zone_with(RAILS)
    assert answers(zone, "4.rails.staging.east.services.internal") == {"10.0.1.125"}
    assert answers(zone, "staging.east.services.internal") == {"10.0.1.125"}
    assert len(ask(zone, "east.services.internal", "SRV", payload=1232).answer[0]) == 3
    assert answers(zone, "alone.services.internal") == {"10.0.1.126"}


@pytest.mark.parametrize(
    ("name", "found"),
    [
        ("rails.*.east", {"10.0.1.125"}),
        ("production.any", {"10.0.1.124"}),
        ("rails.*.*", {"10.0.1.124", "10.0.1.125"}),
        ("*.staging.east", {"10.0.1.125"}),
        ("*.*.staging.east", {"10.0.1.125"}),
        ("*", {"10.0.1.124", "10.0.1.125", "10.0.1.126"}),
    ],
)
def test_wildcards_in_queries(name: str, found: set[str]) -> None:
    assert answers(zone_with(RAILS), f"{name}.services.internal") == found


def test_names_with_wildcards_share_answers_but_not_offsets() -> None:
    zone = zone_with(WEB)
    for name in ("*", "*.*", "any.*.*"):
        response = ask(zone, f"{name}.services.internal", "SRV", payload=4096)
        assert {found.name for found in response.additional} == {record.target for record in response.answer[0]}


def test_the_server_itself_is_no_service() -> None:
    zone = Zone(DOMAIN, serial=1, ttl=5, addresses=["192.0.2.53", "2001:db8::53", "192.0.2.53"])
    zone.is_complete = True
    assert answers(zone, "ns.services.internal") == {"192.0.2.53"}
    assert {found.to_text() for found in ask(zone, "services.internal", "NS").additional} == {
        "ns.services.internal. 5 IN A 192.0.2.53",
        "ns.services.internal. 5 IN AAAA 2001:db8::53",
    }
    change(zone, RAILS)
    assert "192.0.2.53" not in answers(zone, "*.services.internal")


def test_wildcards_see_changes() -> None:
    zone = zone_with(RAILS)
    assert answers(zone, "rails.*.east.services.internal") == {"10.0.1.125"}
    change(zone, {"east/test/rails/1": {"host": "10.0.1.130", "port": 8080}})
    assert answers(zone, "rails.*.east.services.internal") == {"10.0.1.125", "10.0.1.130"}
    assert ask(zone, "java.*.east.services.internal").rcode() == dns.rcode.NXDOMAIN


def test_answers_for_wildcards_are_kept_until_the_next_change() -> None:
    zone = zone_with(RAILS)
    name = encode_name("*.services.internal")
    for kind in (A, AAAA, SRV, ANY):
        assert zone.answer(name, kind) is zone.answer(name, kind)


def test_the_domain_has_the_records_of_entries_without_a_directory() -> None:
    zone = zone_with(
        {"x1": {"host": "10.1.1.1", "ttl": 60}, "x2": {"host": "2003::8:1"}, "x3": {"text": "hello"}}
        | {"x4": {"host": "server.example.com", "port": 8080}, "web/1": {"host": "10.0.0.1"}}
    )
    assert answers(zone, "services.internal") == {"10.1.1.1"}
    assert answers(zone, "services.internal", "AAAA") == {"2003::8:1"}
    assert answers(zone, "services.internal", "TXT") == {'"hello"'}
    assert "10 100 8080 server.example.com." in answers(zone, "services.internal", "SRV")
    assert answers(zone, "services.internal", "CNAME") == set(), "a domain can't be an alias"


def test_a_host_with_its_own_name_has_no_address() -> None:
    response = ask(zone_with({"web/1": {"host": "web.services.internal"}}), "web.services.internal")
    assert (response.rcode(), response.answer) == (dns.rcode.NOERROR, [])


def test_a_service_may_have_more_entries_than_an_answer_can_count() -> None:
    zone = zone_with({})
    name = encode_name("web.services.internal")
    for number in range(70_000):
        zone.put(str(number), {name: {A: [address_record(IPv4Address(number), 5)]}})
    assert len(ask(zone, "web.services.internal", limit=TCP_BYTES).answer[0]) > 3_900


def test_the_other_fields_of_skydns() -> None:
    zone = zone_with(RAILS)
    (found,) = ask(zone, "rails.production.west.services.internal", "SRV").answer
    assert found.ttl == 60
    assert found[0].to_text() == "20 7 8080 10-0-1-124.addr.services.internal."
    assert answers(zone, "staging.east.services.internal", "TXT") == {'"hello"'}
    assert answers(zone, "note.services.internal", "TXT") == {'"no host"'}
    assert answers(zone, "note.services.internal") == set()


def test_the_records_of_a_name_have_the_same_ttl() -> None:
    assert ask(zone_with(RAILS), "*.services.internal").answer[0].ttl == 5


# Names without records


@pytest.mark.parametrize(
    ("name", "code"),
    [
        ("gone", dns.rcode.NXDOMAIN),
        ("x.web", dns.rcode.NXDOMAIN),
        ("_web._sctp", dns.rcode.NXDOMAIN),
        ("sick.web", dns.rcode.NXDOMAIN),
        ("_tcp", dns.rcode.NOERROR),
        ("2:80.web", dns.rcode.NOERROR),
        ("six.web", dns.rcode.NOERROR),
    ],
)
def test_missing_names_and_missing_records(name: str, code: int) -> None:
    response = ask(zone_with(WEB), f"{name}.services.internal")
    assert response.rcode() == code
    assert response.answer == []
    (authority,) = response.authority
    assert authority.to_text().startswith("services.internal. 5 IN SOA ns.services.internal. ")
    assert authority[0].minimum <= 5


def test_the_domain_itself() -> None:
    zone = zone_with(WEB)
    assert answers(zone, "services.internal", "NS") == {"ns.services.internal."}
    assert ask(zone, "services.internal", "SOA").answer[0].name.to_text() == "services.internal."
    assert answers(zone, "services.internal") == set()


def test_names_that_only_look_like_the_domain_are_outside() -> None:
    for name in ("xservices.internal", r"x\008services.internal", "internal", "."):
        assert ask(zone_with(WEB), name).rcode() == dns.rcode.REFUSED


# Order and changes


def test_each_order_is_equally_probable() -> None:
    zone = zone_with({f"web/{number}": f"10.0.0.{number}:80" for number in range(1, 4)})
    seen = Counter(
        tuple(record.to_text() for record in ask(zone, "web.services.internal").answer[0]) for _ in range(1200)
    )
    assert len(seen) == 6
    assert min(seen.values()) > 100


def test_a_change_replaces_the_answers() -> None:
    zone = zone_with({"web/1": "10.0.0.1:80"})
    assert answers(zone, "web.services.internal") == {"10.0.0.1"}
    change(zone, {"web/1": "10.0.0.2:80"})
    assert answers(zone, "web.services.internal") == {"10.0.0.2"}
    zone.put("web/1", {})
    assert ask(zone, "web.services.internal").rcode() == dns.rcode.NXDOMAIN
    assert zone.names.keys() == zone_with({}).names.keys()
