"""A head is simple only if a strict parser reads it in the same way. Otherwise a request could hide in a body."""

import asyncio
import re
from random import Random
from types import SimpleNamespace

import httptools
import pytest

from etcdpy.server.http.direct import DirectPath, DirectRoutes
from etcdpy.server.http.guard import Guard
from etcdpy.server.http.parser import WholeRequests, likely_end_of_chunks
from etcdpy.server.process.scheduler import Share
from tests.support.parsing import requests_in

LINE = b"PUT /a HTTP/1.1"
HEADERS = [b"Content-Length: 3", b"TRANSFER-ENCODING: chunked", b"Origin: a", b"Authorization:b ", b"A: c", b"Hosts:"]
NOISE = [b"\r", b"\n", b"\r\n", b"\r\n ", b" ", b"\t", b":", b"\0", b"\x0b", b"\x7f", b"\xb2", b"1", b"+", b"_"]


def parsed(headers):
    found = {}
    listener = SimpleNamespace(on_header=lambda name, value: found.setdefault(name.lower(), value.strip(b" \t")))
    # A tab after the length is valid, but httptools 0.6 refuses it. So the server removes it, too.
    head = re.sub(rb"(\r\nContent-Length:[ \t]*\d+)[ \t]+(?=\r\n)", rb"\1", LINE + headers + b"\r\n\r\n")
    httptools.HttpRequestParser(listener).feed_data(head)
    return found


@pytest.mark.parametrize("seed", range(2))
def test_a_simple_head_means_the_same_to_llhttp(seed):
    async def scenario():
        dice, simple = Random(seed), 0
        path = DirectPath(DirectRoutes(lambda *_: print, 1000, Guard(), False), Share())
        for _ in range(3000):
            lines = [b"Host: h", *dice.choices(HEADERS, k=dice.randrange(4))]
            headers = b"".join(b"\r\n" + line for line in dice.sample(lines, len(lines)))
            for _ in range(dice.randrange(3)):
                at = dice.randint(2, len(headers))
                headers = headers[:at] + dice.choice(NOISE) + headers[at:]
            if path.find(LINE, headers):
                found, simple = parsed(headers), simple + 1
                assert b"origin" not in found, headers
                assert found.get(b"transfer-encoding") == (b"chunked" if path.headers.is_chunked else None), headers
                assert path.headers.content_length == int(found.get(b"content-length", 0)), headers
                assert path.credentials.authorization == found.get(b"authorization", b""), headers
        assert simple > 500

    asyncio.run(scenario())


def test_simple_chunks_end_where_they_would_with_a_task():
    dice, simple, whole = Random(0), 0, WholeRequests()
    head = LINE + b"\r\nTransfer-Encoding: chunked\r\n\r\n"
    for _ in range(3000):
        pieces = [*dice.choices([b"a", b"0\r\n\r\n", b"x" * 26], k=dice.randrange(4)), b""]
        data = b"".join(b"%x\r\n%b\r\n" % (len(piece), piece) for piece in pieces)
        for _ in range(dice.randrange(3)):
            at = dice.randint(0, len(data))
            data = data[:at] + dice.choice([*NOISE, b";", b"0", b""]) + data[at + dice.randrange(2) :]
        request = (head + data)[: likely_end_of_chunks(head + data, len(head))]
        if (body := whole.body(request)) is not None:
            simple += 1
            assert not list(requests_in([request[:-1]])), data
            assert [found for _, found in requests_in([request])] == [body], data
    assert simple > 500
