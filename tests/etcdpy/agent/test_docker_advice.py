"""The advice for Docker's DNS, and a project's own names. tests/docker/test_agent_names.py has real containers."""

import json
import re

import pytest

from etcdpy.agent.docker.docker_advice import Resolver, advice, problem, resolver_of_host
from etcdpy.agent.docker.projects import Projects
from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.dns import upstreams
from etcdpy.registry.dns.address import Address
from etcdpy.registry.dns.wire import encode_name
from tests.etcdpy.registry.test_naming import compose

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
        ("127.0.0.11", "services.internal corp.test", False, "no query.*firewall.*daemon.json.*"),
        ("172.17.0.1 10.0.0.53", "services.internal corp.test", True, ""),
    ],
)
def test_status_names_the_fault_and_its_cure(servers, search, was_asked, note):
    seen = Resolver(tuple(servers.split()), tuple(search.split()))
    assert re.fullmatch(note, problem(BRIDGE, OWN, HOST, seen, was_asked=was_asked))


def test_only_a_projects_own_containers_miss_the_clusters_answer_for_its_services():
    def container(address, labels):
        return Container(address, "name", "image", addresses={"net": address}, labels=labels)

    def hidden(client):
        return {one for one in ("redis", "db", "queue", "web") if encode_name(one) in projects.hidden_from(client)}

    app = container("1", compose("shop", "web", depends_on="queue:service_started:false") | {"SERVICE_NAME": "web"})
    projects, other = Projects(), container("2", compose("blog", "app"))
    projects.update([app, other, container("3", compose("shop", "redis"))], [container("", compose("shop", "db"))])
    projects.update([app, other])
    assert [*map(hidden, "123")] == [{"redis", "db", "queue"}, set(), set()]
    projects.update([])
    projects.update([app])
    assert hidden("1") == {"queue"}


def test_a_project_finds_a_container_name_in_the_cluster_only_while_its_own_container_is_registered():
    app = Container("1", "shop-app-1", "image", addresses={"net": "1"}, labels=compose("shop", "app"))
    db = Container("2", "postgres", "image", ports=(Port(80, "tcp", (("", 80),)),), labels=compose("shop", "db"))
    projects = Projects()
    for running in ([app, db], [app]):
        projects.update(running)
        assert (encode_name("postgres") in projects.hidden_from("1")) == (db not in running)
