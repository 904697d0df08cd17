"""Any packet may come. Only valid queries get more than an error."""

from __future__ import annotations

import struct
from typing import Any

import dns.edns
import dns.message
import dns.opcode
import dns.rcode
import pytest
from dns import flags
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.registry.dns.query import PLAIN_UDP_BYTES
from etcdpy.registry.dns.wire import TCP_BYTES, encode_name
from etcdpy.registry.dns.zone import Zone
from tests.etcdpy.registry.dns.judge import answers, ask, change, zone_with
from tests.etcdpy.registry.dns.packets import NAME, QUERY, QUESTION, ZONE, code_of, respond

# Size


def test_the_whole_answer_comes_with_tcp() -> None:
    response = ask(ZONE, NAME, limit=TCP_BYTES)
    assert not response.flags & flags.TC
    assert len(response.answer[0]) == 1000


def test_a_truncated_answer_has_other_addresses_each_time() -> None:
    """Some clients can't use TCP, and take what they get."""
    seen = {record.to_text() for _ in range(200) for record in ask(ZONE, NAME).answer[0]}
    assert len(seen) > 900


def test_missing_addresses_in_the_additional_section_are_no_truncation() -> None:
    zone = zone_with({f"web/{number}": f"10.0.0.{number}:80" for number in range(8)})
    response = ask(zone, NAME, "SRV")
    assert not response.flags & flags.TC
    assert len(response.answer[0]) == 8
    assert 0 < len(response.additional) < 8


def test_a_thousand_srv_records_come_with_tcp() -> None:
    response = ask(ZONE, NAME, "SRV", limit=TCP_BYTES)
    assert len(response.answer[0]) == 1000
    assert len(response.additional) > 300, "as many as fit"


# Kept answers


def test_a_newer_version_of_edns_is_refused() -> None:
    response = ask(ZONE, "few.services.internal", use_edns=1)
    assert (response.rcode(), response.edns) == (dns.rcode.BADVERS, 0)


def test_kept_answers_are_the_same_as_new_ones() -> None:
    options = [dns.edns.GenericOption(dns.edns.OptionType.COOKIE, b"12345678")]
    zone = zone_with({"web/1": "10.0.0.1:80"})
    for kind in ("A", "SRV", "AAAA"):
        for edns in ({}, {"payload": 512}, {"payload": 4096}, {"ednsflags": flags.DO}, {"options": options}):
            query = dns.message.make_query(NAME, kind, **edns).to_wire()
            zone.names[encode_name(NAME)].answers.clear()
            new = respond(query, zone)
            assert new
            assert respond(query, zone) == new


# Flags and codes


@pytest.mark.parametrize("edns", [False, 0])
def test_the_flags_of_an_answer(edns: int) -> None:
    response = ask(ZONE, "few.services.internal", flags=flags.RD | flags.CD | flags.AD, use_edns=edns)
    assert response.flags == flags.QR | flags.AA | flags.RD | flags.CD
    response = ask(ZONE, "few.services.internal", flags=0, use_edns=edns, forwards=True)
    assert response.flags == flags.QR | flags.AA | flags.RA


def test_nothing_is_known_before_the_first_copy_of_the_store() -> None:
    zone = Zone("services.internal", serial=1, ttl=5)
    assert ask(zone, NAME).rcode() == dns.rcode.SERVFAIL
    assert ask(zone, "example.org").rcode() == dns.rcode.REFUSED
    change(zone, {"web/1": "10.0.0.1:80"})
    assert ask(zone, NAME).rcode() == dns.rcode.SERVFAIL, "a part of the instances is no answer"


def test_other_classes_and_transfers_are_refused() -> None:
    assert ask(ZONE, "version.bind", "TXT", rdclass="CH").rcode() == dns.rcode.REFUSED
    assert ask(ZONE, NAME, rdclass="ANY").rcode() == dns.rcode.REFUSED
    assert ask(ZONE, "services.internal", "AXFR").rcode() == dns.rcode.REFUSED


def test_unknown_types_have_no_records() -> None:
    for kind in ("HTTPS", "MX", "TYPE65280"):
        assert answers(ZONE, NAME, kind) == set()


def test_other_operations_are_not_implemented() -> None:
    for opcode in (dns.opcode.STATUS, dns.opcode.NOTIFY, dns.opcode.UPDATE, 15):
        assert code_of(struct.pack(">6H", 7, opcode << 11, 1, 0, 0, 0) + QUESTION) == dns.rcode.NOTIMP


def test_responses_and_fragments_get_no_answer() -> None:
    """Otherwise, two servers could send errors to each other for ever."""
    assert respond(QUERY[:2] + b"\x81\x80" + QUERY[4:]) is None
    for size in range(12):
        assert respond(QUERY[:size]) is None


@given(st.binary(max_size=600))
def test_random_bytes(packet: bytes) -> None:
    _check(packet)


@given(st.data())
def test_changed_queries(data: Any) -> None:
    packet = bytearray(QUERY)
    for _ in range(data.draw(st.integers(1, 6))):
        packet[data.draw(st.integers(2, len(packet) - 1))] = data.draw(st.integers(0, 255))
    _check(bytes(packet[: data.draw(st.integers(0, len(packet)))]))


def _check(packet: bytes) -> None:
    """Each response is valid, and belongs to a query that was valid, too, unless it is an error."""
    for limit in (PLAIN_UDP_BYTES, TCP_BYTES):
        response = respond(packet, limit=limit)
        if response is None:
            assert len(packet) < 12 or packet[2] & 0x80
            continue
        found = dns.message.from_wire(response)
        assert found.flags & flags.QR
        if found.rcode() == dns.rcode.NOERROR:
            assert dns.message.from_wire(packet).is_response(found)
