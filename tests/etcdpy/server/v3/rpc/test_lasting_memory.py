"""Watches and locks may last for ever. So their memory is bounded, and no other request waits for it."""

import asyncio
import contextlib
import json

import pytest

from etcdpy.server.process import memory
from tests.support.http_fakes import run as run_on_http
from tests.support.v3 import DUPLEX, ask, result, run, streaming
from tests.support.waiting import until

LARGE = "x" * 300_000


@pytest.fixture(autouse=True)
def room_for_one_large_request(monkeypatch):
    monkeypatch.setattr(memory, "MEMBER_BYTES", 250_000)
    monkeypatch.setattr(memory, "CONNECTION_BYTES", 250_000)


def test_a_candidate_that_waits_delays_no_put():
    async def scenario(api):
        await result(api, "election/campaign", {"name": "ZWVl"})
        waiting = asyncio.create_task(ask(api, "election/campaign", {"name": "ZWVl", "value": LARGE}))
        await until(lambda: api.node.state.v3.store.watches.count)
        async with asyncio.timeout(5):
            await result(api, "kv/put", {"key": "a", "value": LARGE})
        assert b"too many requests" in (await ask(api, "election/campaign", {"name": "ZWVl", "value": LARGE})).body
        await result(api, "kv/deleterange", {"key": "eee/", "range_end": "eee0"})
        await waiting

    run(scenario)


def test_watches_with_chunked_requests_hold_no_room():
    async def scenario(api):
        body = json.dumps({"create_request": {"key": "YQ=="}}).encode()
        head = b"POST /v3/watch HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
        async with asyncio.timeout(5), contextlib.AsyncExitStack() as stack:
            for _ in range(3):
                reader, writer = await stack.enter_async_context(api.connected())
                writer.write(head + b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body))
                await reader.readuntil(b'"created":true')

    run_on_http(scenario)


def test_a_small_chunked_request_waits_for_no_large_upload():
    async def scenario(api):
        head = b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\n"
        async with asyncio.timeout(5), contextlib.AsyncExitStack() as stack:
            for _ in range(2):
                reader, writer = await stack.enter_async_context(api.connected())
                writer.write(head + b"Content-Length: 400000\r\nExpect: 100-continue\r\n\r\n")
                await reader.readline()
            reader, writer = await stack.enter_async_context(api.connected())
            writer.write(head + b'Transfer-Encoding: chunked\r\n\r\ne\r\n{"key":"YQ=="}\r\n0\r\n\r\n')
            assert await reader.readline() == b"HTTP/1.1 200 OK\r\n"

    run_on_http(scenario)


def test_the_keys_of_watches_need_room_until_they_end():
    async def scenario(api):
        create = {"create_request": {"key": LARGE}}
        async with streaming(api, "watch", create, create, {"cancel_request": {}}, create) as stream:
            reasons = [(await stream.next()).get("cancel_reason") for _ in range(4)]
        assert reasons == [None, "etcdserver: too many requests", None, None]

    run(scenario, DUPLEX)
