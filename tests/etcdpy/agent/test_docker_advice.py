"""The advice for Docker's DNS. tests/docker/test_agent_names.py has real containers."""

import json
import re

import pytest

from etcdpy.agent.docker.docker_advice import Resolver, advice, problem, resolver_of_host
from etcdpy.registry.dns import upstreams
from etcdpy.registry.dns.address import Address

BRIDGE, OWN, HOST = Address("172.17.0.1", 53), {"172.17.0.1", "10.0.0.1"}, Resolver(("10.0.0.53",), ("corp.test",))


def test_the_advice_keeps_the_hosts_search_domains_and_the_servers_that_containers_can_reach(tmp_path, monkeypatch):
    for name, text in {
        "RESOLV_CONF": "domain old.test\nnameserver 127.0.0.53\nsearch a.test. services.internal b.test # c.test",
        "RESOLVED": "\nnameserver ".join(["", "10.0.0.1", "fe80::1%a", "10.0.0.7", "10.0.0.8", "10.0.0.9"]),
    }.items():
        (tmp_path / name).write_text(text)
        monkeypatch.setattr(upstreams, name, tmp_path / name)
    assert json.loads(re.search(r"(?s)\{.*\}", advice(BRIDGE, resolver_of_host(OWN)))[0]) == {
        "dns": ["172.17.0.1", "10.0.0.7", "10.0.0.8"],
        "dns-search": ["services.internal", "a.test", "b.test"],
    }
    assert "add a DNS server" in advice(BRIDGE, Resolver())


@pytest.mark.parametrize("place", ["127.0.0.1:8600", "127.0.0.1:53", "[::1]:53", "10.0.0.1:8600"])
def test_an_address_that_containers_cannot_ask_is_never_advised(place):
    dns = Address.parse(place)
    for text in (advice(dns, HOST), problem(dns, OWN, HOST, None, was_asked=False)):
        assert ('"dns"' in text, "Leave out --dns-listen" in text) == (False, True)


@pytest.mark.parametrize(
    ("servers", "search", "was_asked", "note"),
    [
        ("10.0.0.53", "corp.test", True, "Docker isn't set up.*daemon.json.*"),
        ("127.0.0.11", "corp.test", False, "Docker isn't set up.*"),
        ("10.0.0.99 10.0.0.53", "services.internal corp.test", True, "Docker isn't set up.*"),
        ("10.0.0.1", "services.internal", True, "containers resolve nothing.*10.0.0.53.*"),
        ("127.0.0.11", "services.internal", True, "containers lack the host's search domain corp.test.*"),
        ("172.17.0.1 10.0.0.53", "services.internal corp.test", False, "no query.*firewall.*172.17.0.1:53"),
        ("127.0.0.11", "services.internal corp.test", False, "no query.*firewall.*first DNS server"),
        ("172.17.0.1 10.0.0.53", "services.internal corp.test", True, ""),
    ],
)
def test_status_names_the_fault_and_its_cure(servers, search, was_asked, note):
    seen = Resolver(tuple(servers.split()), tuple(search.split()))
    assert re.fullmatch(note, problem(BRIDGE, OWN, HOST, seen, was_asked=was_asked))


def test_an_idle_host_is_not_told_to_edit_dockers_settings():
    assert problem(BRIDGE, OWN, HOST, None, was_asked=False) == ""
    quiet = Resolver(("127.0.0.11",), ("services.internal", "corp.test"))
    assert "daemon.json" not in problem(BRIDGE, OWN, HOST, quiet, was_asked=False)


def test_a_taken_bridge_port_is_reported_until_containers_ask_at_the_hosts_address():
    def note(was_asked):
        return problem(Address("10.0.0.1", 53), OWN, HOST, None, was_asked=was_asked, bridge_error="172.17.0.1:53")

    assert re.search(r'172.17.0.1:53.*"dns": \["10.0.0.1"', note(False))
    assert note(True) == ""
