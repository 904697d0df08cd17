"""Containers have the domain first in their search list, and each C library goes through that list in its own way."""

import dns.rcode
import pytest

from etcdpy.registry.dns.zone import Zone
from tests.etcdpy.registry.dns import judge
from tests.etcdpy.registry.dns.judge import DOMAIN
from tests.etcdpy.registry.dns.running import running
from tests.etcdpy.registry.dns.test_forwarding import ask, records
from tests.etcdpy.registry.dns.upstream import failure, found, upstream

DOTTED = {"blog.web.1/a": "10.0.0.1:80", "example.org/a": "10.0.0.2:80", "db.wiki/a": "10.0.0.3:80"}


def test_a_name_with_dots_needs_no_search_domain_unless_other_servers_have_it():
    def reply(query):
        is_public = query.question[0].name.to_text() == "example.org."
        return [found(query, "A 192.0.2.1") if is_public else failure(query, dns.rcode.NXDOMAIN)]

    with upstream(reply) as other, running(judge.zone_with(DOTTED), forward=[other.address]) as port:
        assert records(ask(port, "Blog.web.1")) == ["10.0.0.1"]
        assert ask(port, "blog.web.1", "AAAA").rcode() == dns.rcode.NOERROR, "or musl drops the other answer"
        assert records(ask(port, "example.org")) == ["192.0.2.1"]
        assert {ask(port, name).rcode() for name in ("web.1", "any.wiki")} == {dns.rcode.NXDOMAIN}


@pytest.mark.parametrize("machine", ["ns", "wiki"])
def test_only_a_service_hides_a_machine_in_the_next_search_domain(machine):
    zone = Zone(DOMAIN, serial=1, ttl=5, addresses=["192.0.2.53"], is_search_domain=True)
    zone.is_complete = True
    judge.change(zone, DOTTED)
    assert judge.ask(zone, f"{machine}.{DOMAIN}").rcode() == dns.rcode.NXDOMAIN
    (server,) = judge.answers(zone, DOMAIN, "NS")
    assert judge.answers(zone, server) == {"192.0.2.53"}
    assert judge.answers(zone, f"_tcp.{DOMAIN}") == judge.answers(zone, f"addr.{DOMAIN}") == set()
