"""Whatever an application writes under its keys, it affects only its own service."""

import json

import pytest

from etcdpy.registry.dns.wire import encode_name
from etcdpy.registry.maintenance import Mark
from tests.etcdpy.registry.dns.judge import DOMAIN
from tests.etcdpy.registry.test_naming import Readers, on


def entry(**fields):
    return json.dumps({"address": "10.0.0.9", "port": 80, "host": "h9", **fields})


@pytest.mark.parametrize(
    ("key", "value", "name"),
    [
        ("web/@app-1", entry(names=[["web", "chosen", ""], ["db", "chosen", ""]]), "db"),
        ("web/@app-h:db:80", "10.0.0.9:80", "db"),
        ("web/@app-h:db:80", '{"host": "10.0.0.9"}', "db"),
        ("web-80/@app-h:x:80", entry(), "web"),
        ("web/@app-x/h:db:80", entry(), "db"),
        ("web/@app-x/1", entry(names=[["web/@app-x", "chosen", ""], ["db", "chosen", ""]]), "db"),
        ("web/@app-api", entry(), "api.web"),
        ("web/@app-1", entry(tags=["api"]), "api.web"),
    ],
)
def test_an_entry_neither_takes_nor_blocks_another_name(key, value, name):
    readers = Readers({key: value})
    assert readers.hosts(name) == set()
    readers.put(on(1, name))
    assert readers.hosts(name) == {1}


def test_an_entry_defines_no_route_node_or_reverse_name():
    tags = ["v2", "traefik.enable=true", "Traefik.http.routers.a.rule=Host(`db`)", " urlprefix-/"]
    readers = Readers({"web/@app-1": entry(tags=tags)})
    [listing] = readers.catalog.listings()
    assert (listing.instance.id, listing.instance.tags, listing.node_name) == ("1", tags[:2], "web@h9")
    assert readers.hosts("web") == {9}
    assert encode_name(f"_web._tcp.{DOMAIN}") in readers.zone.names
    assert encode_name("9.0.0.10.in-addr.arpa") not in readers.zone.names


def test_an_instance_is_disabled_by_its_id():
    assert Mark().changed("1", "why").reason("@app-1") == "why"


def test_an_ordinary_id_may_start_with_an_at_sign():
    [listing] = Readers({"web/@1": entry(tags=["urlprefix-/"])}).catalog.listings()
    assert (listing.instance.id, listing.instance.tags, listing.node_name) == ("@1", ["urlprefix-/"], "h9")
