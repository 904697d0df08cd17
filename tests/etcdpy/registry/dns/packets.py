"""A zone with a large service, and a query about it, for tests that send bytes."""

from __future__ import annotations

import dns.message

from etcdpy.registry.dns.query import PLAIN_UDP_BYTES
from etcdpy.registry.dns.responder import Responder
from etcdpy.registry.dns.zone import Zone
from tests.etcdpy.registry.dns.judge import zone_with

NAME = "web.services.internal"
LARGE = {f"web/{number}": f"10.0.{number >> 8}.{number & 255}:80" for number in range(1000)}
ZONE = zone_with({**LARGE, "few/1": "10.0.0.1:80", "note/1": {"text": "a" * 255}})
QUERY = dns.message.make_query(NAME, "A", use_edns=0).to_wire()
QUESTION = QUERY[12:-11]
OPT = QUERY[-11:]


def respond(packet: bytes, zone: Zone = ZONE, limit: int = PLAIN_UDP_BYTES) -> bytes | None:
    response = Responder(zone, forwards=False).respond(packet, limit)
    assert response is None or isinstance(response, bytes)
    return response


def code_of(packet: bytes) -> int:
    response = respond(packet)
    assert response is not None
    assert response[:2] == packet[:2]
    assert response[2] & 0x79 == packet[2] & 0x79, "the operation and RD are those of the query"
    return dns.message.from_wire(response).rcode()
