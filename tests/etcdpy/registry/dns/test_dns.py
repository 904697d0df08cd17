"""The small modules of the DNS server: names and records, answers that must fit, and the limit for clients."""

from __future__ import annotations

import struct

import dns.name
import dns.rdata
import pytest

from etcdpy.registry.dns.answer import Answer
from etcdpy.registry.dns.client_limit import ClientLimit
from etcdpy.registry.dns.wire import TXT, encode_name, labels_of, record, service_record, target_of, text_record

LONGEST = ".".join(["a" * 63] * 3 + ["b" * 61])


@pytest.mark.parametrize("name", ["Web.Example.", "web.example", LONGEST])
def test_a_name_is_encoded_as_dnspython_does_it_in_lower_case(name: str) -> None:
    expected = dns.name.from_text(name).canonicalize()
    assert encode_name(name) == expected.to_wire()
    assert labels_of(encode_name(name)) == list(expected.labels[:-1])


@pytest.mark.parametrize("name", ["a..b", "a" * 64, LONGEST + "b"])
def test_a_name_that_dns_cannot_express_is_refused(name: str) -> None:
    with pytest.raises(ValueError, match="too long"):
        encode_name(name)


@pytest.mark.parametrize(("length", "strings"), [(0, [0]), (255, [255]), (256, [255, 1])])
def test_a_long_text_is_divided_into_strings(length: int, strings: list[int]) -> None:
    data = text_record("x" * length, ttl=1)[10:]
    assert dns.rdata.from_wire("IN", "TXT", data, 0, len(data)).to_text().split() == [f'"{"x" * n}"' for n in strings]


def test_a_record_has_at_most_65535_bytes_of_data() -> None:
    assert record(TXT, 1, bytes(65_535))[8:10] == b"\xff\xff"
    with pytest.raises(ValueError, match="65536 bytes"):
        record(TXT, 1, bytes(65_536))


def test_a_service_record_points_to_its_host() -> None:
    assert target_of(service_record(1, 2, 80, encode_name("web.example"), ttl=1)) == encode_name("web.example")


@pytest.mark.parametrize(
    ("room", "counts", "is_cut"),
    [
        (19, (1, 0, 0), True),
        (20, (2, 0, 0), True),
        (30, (3, 0, 0), False),
        (49, (3, 1, 0), False),
        (50, (3, 1, 1), False),
    ],
)
def test_a_part_has_the_alias_first_and_is_cut_only_if_it_lacks_a_record(
    room: int, counts: tuple[int, ...], is_cut: bool
) -> None:
    alias, *records, authority, additional = (letter.encode() * 10 for letter in "crsab")
    head, body, cut = Answer(records, chain=[alias], authority=[authority], additional=[additional]).part(room)
    assert (struct.unpack(">4H", head)[1:], len(body), cut) == (counts, 10 * sum(counts), is_cut)
    assert body.startswith(alias)


def test_the_size_of_an_answer_counts_all_sections() -> None:
    answer = Answer([b"record"], chain=[b"alias"], authority=[b"authority"], additional=[b"more"])
    assert (answer.body, answer.size) == (b"aliasrecordauthoritymore", 24)


def test_a_part_has_all_small_records_that_come_before_a_large_one() -> None:
    answer = Answer([b"a", b"b", b"c", b"large" * 9])
    assert max(len(answer.part(3)[1]) for _ in range(200)) == 3


def test_the_limit_is_for_each_second_and_forgets_clients() -> None:
    now = 0.0
    limit = ClientLimit(2, lambda: now)
    assert [limit.allows("a") for _ in range(3)] == [True, True, False]
    now = 0.5
    assert [limit.allows("b"), limit.allows("a")] == [True, False]
    now = 1.0
    assert [limit.allows("a"), limit.allows("b"), limit.allows("b")] == [True, True, False]
    now = 1.5
    assert limit.allows("b"), "its second is over"
    for number in range(10_000):
        now += 0.01
        limit.allows(str(number))
    assert len(limit._counts) < 250
