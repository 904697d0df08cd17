"""On a network of its own, Docker sets `ndots:0`. musl then ignores the search domain, and asks for `web.` alone."""

import dns.message
import pytest

from etcdpy.registry.dns.query import PLAIN_UDP_BYTES
from etcdpy.registry.dns.responder import Outside, Responder
from etcdpy.registry.dns.wire import encode_name
from tests.etcdpy.registry.dns.judge import DOMAIN, WEB, answers, ask, zone_with

ZONE = zone_with(
    {**WEB, "four/1": "10.0.0.4:80", "db/1": "db.example.org:5432", "alias": {"host": f"four.{DOMAIN}"}},
)


def outside(name, kind):
    response = Responder(ZONE, forwards=True).respond(dns.message.make_query(name, kind).to_wire(), PLAIN_UDP_BYTES)
    assert isinstance(response, Outside)
    return response


@pytest.mark.parametrize("kind", ["A", "AAAA"])
@pytest.mark.parametrize("name", ["web", "WEB", "four"])
def test_a_plain_name_has_the_addresses_of_its_service(name, kind):
    assert answers(ZONE, name, kind, forwards=True) == answers(ZONE, f"{name}.{DOMAIN}", kind)


def test_a_plain_name_is_no_alias_which_would_hide_a_top_level_domain():
    assert [one.to_text() for one in ask(ZONE, "alias", forwards=True).answer] == ["alias. 5 IN A 10.0.0.4"]
    alias = outside("db", "A").alias
    assert (alias.beyond, alias.chain) == (encode_name("db.example.org"), [])


@pytest.mark.parametrize("question", ["nas A", "any A", "addr A", ". A", "v1.web A", "web NS", "web DS", "web SOA"])
def test_other_names_and_types_are_forwarded(question):
    assert outside(*question.split()).alias is None
