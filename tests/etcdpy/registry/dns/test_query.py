"""A query says how large its response may be, and whether it has EDNS. An invalid one gets an error."""

from __future__ import annotations

import struct

import dns.edns
import dns.rcode
import pytest
from dns import flags

from tests.etcdpy.registry.dns.judge import answers, ask, zone_with
from tests.etcdpy.registry.dns.packets import NAME, OPT, QUESTION, ZONE, code_of


def test_what_fits_depends_on_the_client() -> None:
    for payload, size in ((0, 512), (100, 512), (1232, 1232), (65_535, 4096)):
        response = ask(ZONE, NAME, payload=payload)
        assert response.flags & flags.TC
        assert size - 16 - 11 < len(response.to_wire()) <= size


def test_edns_is_answered_with_edns() -> None:
    response = ask(ZONE, "few.services.internal", use_edns=0, payload=1232, ednsflags=flags.DO | 1)
    assert (response.edns, response.ednsflags, response.payload) == (0, flags.DO, 4096)
    assert ask(ZONE, "few.services.internal").edns == -1


def test_the_size_in_edns_does_not_limit_an_answer_with_tcp() -> None:
    response = ask(zone_with({"web/1": {"text": "a" * 5000}}), NAME, "TXT", limit=65_535, payload=1232)
    assert (len(response.answer), response.flags & flags.TC) == (1, 0)


def test_a_size_of_0_is_edns_too() -> None:
    assert ask(ZONE, "few.services.internal", use_edns=0, payload=0, ednsflags=flags.DO).edns == 0


def test_options_of_edns_are_ignored() -> None:
    cookie = dns.edns.GenericOption(dns.edns.OptionType.COOKIE, b"12345678")
    assert answers(ZONE, "few.services.internal", use_edns=0, options=[cookie]) == {"10.0.0.1"}


def packet(questions: int, others: int, body: bytes) -> bytes:
    return struct.pack(">6H", 7, 0x0100, questions, 0, 0, others) + body


def test_invalid_queries_get_an_error() -> None:
    for invalid in (
        packet(0, 0, b""),
        packet(2, 0, QUESTION + QUESTION),
        packet(1, 0, QUESTION + b"x"),
        packet(1, 0, QUESTION[:-1]),
        packet(1, 0, b"\xc0\x0c\0\1\0\1"),
        packet(1, 0, b"\x40" + b"a" * 64 + b"\0\0\1\0\1"),
        packet(1, 0, (b"\x32" + b"a" * 50) * 5 + b"\0\0\1\0\1"),
        packet(1, 1, QUESTION + OPT[:-1] + b"\1"),
        struct.pack(">6H", 7, 0, 1, 1, 0, 0) + QUESTION,
        struct.pack(">6H", 7, 0, 1, 0, 1, 0) + QUESTION,
        packet(1, 1, QUESTION),
        packet(1, 2, QUESTION + OPT + OPT),
        packet(1, 1, QUESTION + b"\1x" + OPT),
    ):
        assert code_of(invalid) == dns.rcode.FORMERR, invalid


@pytest.mark.parametrize("name", [b"\xc0\x0c", b"\3key\xc0\x0c", b"\3key\0"])
def test_the_name_of_an_additional_record_may_be_a_pointer_or_not(name: bytes) -> None:
    assert code_of(packet(1, 1, QUESTION + name + struct.pack(">HHIH", 16, 1, 0, 0))) == dns.rcode.NOERROR


def test_a_wrong_number_of_questions_is_an_error() -> None:
    assert code_of(packet(2, 0, QUESTION)) == dns.rcode.FORMERR
