"""The end of a request is found, however the data is split."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.http.boundaries import MAX_HEADERS, Body, Head
from etcdpy.http.request import BadRequest
from etcdpy.http.request_line import MAX_PARSED_LINE_BYTES, MAX_REQUEST_LINE_BYTES

CHUNKED = b"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
REQUESTS = [
    (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", b""),
    (b"FOO /\xff HTTP/1.1\r\nHost: x\r\n\r\n", b""),
    (b"PUT / HTTP/1.1\r\ncontent-length:  9 \r\n\r\n", b"ab\r\n\r\ncde"),
    (CHUNKED, b"0\r\n\r\n"),
    (CHUNKED, b"3\r\nabc\r\nA;b=c\r\n0\r\n\r\n56789\r\n000\r\n\r\n"),
    (CHUNKED, b"1\r\n0\r\n0\r\nTrailer: x\r\nB: y\r\n\r\n"),
]


@given(st.lists(st.sampled_from(REQUESTS), min_size=1, max_size=3), st.data())
def test_heads_and_bodies_are_told_apart(requests: list[tuple[bytes, bytes]], data: st.DataObject) -> None:
    sent = b"".join(head + body for head, body in requests)
    cuts = sorted(data.draw(st.sets(st.integers(1, len(sent) - 1), max_size=6)))
    found: list[tuple[bytes, bytes]] = []
    received, head, body = bytearray(), Head(), None
    for start, end in zip([0, *cuts], [*cuts, len(sent)], strict=True):
        received += sent[start:end]
        while received:
            if body is None:
                size = head.end(received)
                if not size:
                    break
                found.append((bytes(received[:size]), b""))
                head, body = Head(), Body(found[-1][0])
            else:
                size = body.take(received)
                found[-1] = found[-1][0], found[-1][1] + bytes(received[:size])
                if not body.is_complete:
                    assert size == len(received)
                    received.clear()
                    break
                body = None
            del received[:size]
    assert found == requests


@pytest.mark.parametrize(
    "data",
    [b"\x16\x03\x01", b"GET /a b HTTP/1.1\r\n", b"GET /a\r\n", b"G(T / HTTP/1.1\r\n"],
)
def test_an_invalid_beginning_of_a_request_is_refused_immediately(data: bytes) -> None:
    with pytest.raises(BadRequest, match=r"^400 "):
        Head().end(bytearray(data))


LINE = b"GET / HTTP/1.1\r\n"
HEADER = b"a: " + b"a" * (MAX_PARSED_LINE_BYTES - 5) + b"\r\n"


@pytest.mark.parametrize("size", [1_000, 100_000])
@pytest.mark.parametrize(
    "largest",
    [b"GET /" + b"a" * (MAX_REQUEST_LINE_BYTES - 5), LINE + HEADER[:-2], LINE + HEADER * MAX_HEADERS],
    ids=["request line", "header", "headers"],
)
def test_a_head_that_is_too_large_is_refused_before_it_is_complete(largest: bytes, size: int) -> None:
    head, received = Head(), bytearray()
    for start in range(0, len(largest), size):
        received += largest[start : start + size]
        assert head.end(received) == 0
    received += b"a: b" if largest.endswith(b"\n") else b"aaa"
    with pytest.raises(BadRequest, match=r"^431 "):
        head.end(received)


@given(st.lists(st.binary(min_size=1, max_size=40), max_size=5))
def test_any_chunks_can_be_followed(pieces: list[bytes]) -> None:
    body = Body(CHUNKED)
    with contextlib.suppress(BadRequest):
        for piece in pieces:
            assert body.take(bytearray(piece)) <= len(piece)


@pytest.mark.parametrize(
    "headers",
    [
        b"Transfer-Encoding: gzip",
        b"Transfer-Encoding: chunked, gzip",
        b"Transfer-Encoding: chunked\r\ntransfer-encoding: chunked",
        b"Transfer-Encoding: chunked\r\nContent-Length: 3",
    ],
)
def test_a_head_that_leaves_the_length_uncertain_is_refused(headers: bytes) -> None:
    with pytest.raises(BadRequest):
        Body(b"PUT / HTTP/1.1\r\n" + headers + b"\r\n\r\n")


def test_http_1_0_has_no_chunks() -> None:
    with pytest.raises(BadRequest):
        Body(CHUNKED.replace(b"1.1", b"1.0"))


@pytest.mark.parametrize(
    "chunks", [b"x\r\n", b"0x1\r\n", b"+1\r\n", b"\r\n", b"1\n", b"1\r\nab\r\n", b"f" * 17 + b"\r\n"]
)
def test_chunks_whose_end_is_uncertain_are_refused(chunks: bytes) -> None:
    with pytest.raises(BadRequest):
        Body(CHUNKED).take(bytearray(chunks))


@pytest.mark.parametrize("overhead", [b"1\r\na\r\n" * 10_000, b"1;" + b"a" * 20_000, b"0\r\n" + b"A: b\r\n" * 10_000])
def test_a_body_with_little_in_it_is_refused(overhead: bytes) -> None:
    with pytest.raises(BadRequest):
        Body(CHUNKED).take(bytearray(overhead))


def test_a_body_of_small_chunks_is_a_body() -> None:
    chunks = (b"10\r\n" + b"a" * 16 + b"\r\n") * 10_000
    assert Body(CHUNKED).take(bytearray(chunks)) == len(chunks)


@pytest.mark.parametrize(("head", "sent"), [request for request in REQUESTS if request[1]])
def test_a_body_that_arrives_byte_by_byte_ends_with_its_last_byte(head: bytes, sent: bytes) -> None:
    body = Body(head)
    steps = [(body.take(bytearray([byte])), body.is_complete) for byte in sent]
    assert steps == [(1, False)] * (len(sent) - 1) + [(1, True)]


def test_the_case_of_the_word_chunked_does_not_matter() -> None:
    assert Body(CHUNKED.replace(b"chunked", b"Chunked")).take(bytearray(b"0\r\n\r\nGET")) == 5
