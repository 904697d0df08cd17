"""dnspython reads every answer, and checks it independently of our code."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype

from etcdpy.registry.dns.entries import Encoder
from etcdpy.registry.dns.noted import NotedZone
from etcdpy.registry.dns.query import PLAIN_UDP_BYTES
from etcdpy.registry.dns.responder import Responder
from etcdpy.registry.dns.zone import Zone

DOMAIN = "services.internal"
WEB: dict[str, Any] = {
    "web/a": {"address": "10.0.0.1", "port": 80, "tags": ["v1", "host1:web.2:80"], "attributes": {"zone": "east"}},
    "web/host1:web.2:80": {"address": "10.0.0.2", "port": 81, "attributes": {"zone": "west", "motd": "x=y z"}},
    "web/six": {"address": "fd00::6", "port": 82, "tags": ["v1"]},
    "web/sick": {"address": "10.0.0.9", "port": 80, "tags": ["v1"], "health": "critical"},
    "web/u": {"address": "10.0.0.3", "port": 53, "protocol": "udp"},
}


def zone_with(entries: Mapping[str, Any], *, domain: str = DOMAIN) -> Zone:
    """The keys are paths below the directory of all services, and a value that is no text becomes JSON."""
    zone = Zone(domain, serial=1, ttl=5)
    zone.is_complete = True
    change(zone, entries, domain=domain)
    return zone


def change(zone: Zone, entries: Mapping[str, Any], *, domain: str = DOMAIN) -> None:
    view = NotedZone(zone, Encoder(domain, 5))
    for key, value in entries.items():
        view.put(key, view.encode(key.split("/"), value if isinstance(value, str) else json.dumps(value)))


def ask(
    zone: Zone, name: str, kind: str = "A", *, limit: int = PLAIN_UDP_BYTES, forwards: bool = False, **options: Any
) -> dns.message.Message:
    query = dns.message.make_query(name, kind, **options)
    packet = Responder(zone, forwards=forwards).respond(query.to_wire(), limit)
    assert isinstance(packet, bytes)
    assert len(packet) <= max(limit, query.payload)
    response = dns.message.from_wire(packet)
    assert query.is_response(response)
    assert response.question[0].name.to_text() == query.question[0].name.to_text(), "the case of the name has changed"
    return response


def answers(zone: Zone, name: str, kind: str = "A", **options: Any) -> set[str]:
    """The records of an answer, as `dig +short` prints them."""
    response = ask(zone, name, kind, **options)
    assert response.rcode() == dns.rcode.NOERROR
    return {record.to_text() for found in response.answer for record in found}
