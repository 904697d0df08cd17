"""A query says how large its response may be, and whether it has EDNS. An invalid one gets an error."""

from __future__ import annotations

import struct

import dns.edns
import dns.rcode
from dns import flags

from tests.etcdpy.registry.dns.judge import answers, ask
from tests.etcdpy.registry.dns.packets import NAME, OPT, QUESTION, ZONE, code_of


def test_what_fits_depends_on_the_client() -> None:
    for payload, size in ((0, 512), (100, 512), (1232, 1232), (65_535, 4096)):
        response = ask(ZONE, NAME, payload=payload)
        assert response.flags & flags.TC
        assert size - 16 - 11 < len(response.to_wire()) <= size


def test_edns_is_answered_with_edns() -> None:
    response = ask(ZONE, "few.services.internal", use_edns=0, payload=1232, ednsflags=flags.DO)
    assert (response.edns, response.ednsflags & flags.DO) == (0, flags.DO)
    assert ask(ZONE, "few.services.internal").edns == -1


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
        packet(1, 0, (b"\x3c" + b"a" * 60) * 5 + b"\0\0\1\0\1"),
        packet(1, 1, QUESTION),
        packet(1, 2, QUESTION + OPT + OPT),
        packet(1, 1, QUESTION + b"\1x" + OPT),
    ):
        assert code_of(invalid) == dns.rcode.FORMERR, invalid


def test_the_name_of_an_additional_record_may_be_a_pointer() -> None:
    assert code_of(packet(1, 1, QUESTION + b"\xc0\x0c" + struct.pack(">HHIH", 16, 1, 0, 0))) == dns.rcode.NOERROR


def test_a_wrong_number_of_questions_is_an_error() -> None:
    assert code_of(packet(2, 0, QUESTION)) == dns.rcode.FORMERR
