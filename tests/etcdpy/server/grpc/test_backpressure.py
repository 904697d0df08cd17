"""A client that sends too fast is slowed down, and a slow one holds only its own share."""

import asyncio

import ngh2
import pytest

from etcdpy.server.grpc.http2 import ENHANCE_YOUR_CALM, NARROW_WINDOW, STREAM_WINDOW
from etcdpy.server.process import memory
from tests.etcdpy.server.grpc.toy_server import with_toy
from tests.support.http2 import message
from tests.support.steps import reserve_response
from tests.support.waiting import until


def window_of(client):
    return client.engine.remote_settings[ngh2.Setting.INITIAL_WINDOW_SIZE]


@pytest.mark.long
@pytest.mark.parametrize("size", [20_000, 70_000, 400_000])
@with_toy()
async def test_a_burst_of_large_requests_waits_in_the_client_and_all_arrive(toy, monkeypatch, size):
    monkeypatch.setattr(memory, "CONNECTION_BYTES", 1 << 20)
    monkeypatch.setattr(memory, "QUEUED_BYTES", 4 << 20)
    monkeypatch.setattr(memory, "STALL_SECONDS", 1000.0)  # no pause counts as a jam
    client, at_once = await toy.connect(), (1 << 20) // size
    filling = at_once + (3 << 20) // min(size, STREAM_WINDOW)
    for _ in range(filling):
        client.open("/hold", message(bytes(size)))
    await until(lambda: window_of(client) == NARROW_WINDOW)
    for _ in range(300):
        client.open("/hold", message(bytes(size)))
    assert (await client.call("/echo", b"small")).messages == [b"small"]
    for finished in range(0, filling + 300, at_once):
        await until(lambda finished=finished: len(toy.held) == min(finished + at_once, filling + 300))
        for call in toy.held[finished:]:
            call.finish()
    await until(lambda: client.open("/echo", message(b"")) and window_of(client) == STREAM_WINDOW)


@with_toy()
async def test_slow_uploads_behind_a_proxy_delay_no_smaller_one(toy):
    proxy = await toy.connect()
    for _ in range(20):
        proxy.open("/hold", message(bytes(1_450_000))[:100_000], is_last=False)
    assert (await proxy.call("/echo", bytes(100_000))).messages == [bytes(100_000)]


@with_toy()
async def test_cancelled_uploads_free_their_memory(toy):
    client = await toy.connect()
    for stream in [client.open("/hold", message(bytes(1 << 20))[:10], is_last=False) for _ in range(40)]:
        client.engine.reset_stream(stream, 8)
    assert (await client.call("/echo", bytes(1 << 20))).status == (0, "")


@with_toy()
async def test_a_stalled_upload_gives_way_without_ending_its_connection(toy, monkeypatch):
    monkeypatch.setattr(memory, "MEMBER_BYTES", 1 << 20)
    monkeypatch.setattr(memory, "STALL_SECONDS", 0.3)
    proxy = await toy.connect()
    stalled = proxy.open("/hold", message(bytes(1 << 20))[:10], is_last=False)
    proxy.open("/hold", message(bytes(1 << 20))[:10], is_last=False)
    assert (await proxy.ended(stalled)).status[0] == 8
    assert (await proxy.call("/echo", b"")).status == (0, "")


@with_toy()
async def test_a_stalled_download_gives_way_without_ending_its_connection(toy, monkeypatch):
    monkeypatch.setattr(memory, "STALL_SECONDS", 0.3)
    proxy = await toy.connect()
    stalled = proxy.open("/hold", message(b""), is_read=False)
    second = proxy.open("/hold", message(b""))
    await until(lambda: len(toy.held) == 2)
    for call, pieces in zip(toy.held, (b"100", b"0"), strict=True):
        reserve_response(call.work, memory.CONNECTION_BYTES, lambda call=call, pieces=pieces: toy.large(call, pieces))
    assert (await proxy.ended(second)).status == (0, "")
    assert proxy.responses[stalled].reset == ENHANCE_YOUR_CALM


@pytest.mark.plain
@with_toy()
async def test_uploads_that_share_a_slow_link_have_not_stalled(toy, monkeypatch):
    monkeypatch.setattr(memory, "MEMBER_BYTES", 6 * 70_000)
    monkeypatch.setattr(memory, "STALL_SECONDS", 0.05)
    monkeypatch.setattr(memory, "monotonic", lambda: now)
    client, data, now = await toy.connect(), message(bytes(70_000)), 0.0
    streams = [client.open("/echo", data[:5], is_last=False) for _ in range(10)]
    for first in range(5, len(data), 5000):
        await client.call("/echo")
        now += 0.02
        await asyncio.sleep(0.01)  # the pool looks for stalled calls meanwhile
        for stream in streams:
            assert client.responses[stream].status is None
            client.send(stream, data[first : first + 5000], is_last=first + 5000 >= len(data))
    assert {(await client.ended(stream)).status for stream in streams} == {(0, "")}


@with_toy()
async def test_slow_uploads_of_any_larger_size_behind_a_proxy_delay_no_small_one(toy):
    proxy = await toy.connect()
    for _ in range(300):
        proxy.open("/hold", message(bytes(memory.CONNECTION_BYTES // 256))[:10], is_last=False)
    async with asyncio.timeout(memory.STALL_SECONDS / 2):
        assert (await proxy.call("/echo", bytes(5000))).messages == [bytes(5000)]
