"""A client of HTTP/2 gets its responses although it pauses, or has announced that it leaves."""

import asyncio
import json
import struct

import ngh2
import pytest

from etcdpy.server.http.stalls import BYTES_PER_PERIOD
from etcdpy.server.process import memory
from tests.etcdpy.server.grpc.toy_server import with_toy
from tests.support.http2 import DATA, GOAWAY, frame, message, request_frames
from tests.support.http_fakes import running_api
from tests.support.links import Grpc, Http2
from tests.support.waiting import until

CANCEL = 8
PERIOD = 1234.5


def goaway(last_stream, error_code=0, text=b""):
    return frame(GOAWAY, 0, 0, struct.pack(">II", last_stream, error_code) + text)


class Periods:
    """Ends the periods of the timers for stalls when the test says so."""

    def __init__(self, monkeypatch):
        loop, self._due = asyncio.get_running_loop(), []

        def call_later(seconds, *call, call_later=loop.call_later, **more):
            timer = call_later(seconds, *call, **more)
            if seconds == PERIOD:
                self._due.append(lambda: timer.cancelled() or call[0](*call[1:]))
            return timer

        monkeypatch.setattr(memory, "STALL_SECONDS", PERIOD)
        monkeypatch.setattr(loop, "call_later", call_later)

    async def pass_(self, count, link):
        for _ in range(count):
            assert await link.status(link.request("GET", "/version")) == 200
            due, self._due = self._due, []
            for check in due:
                check()
        assert await link.status(link.request("GET", "/version")) == 200


@pytest.mark.parametrize(
    "request_",
    [
        ("GET", "/v2/keys/large"),
        ("GET", "/v2/keys/large?wait=true&waitIndex=1"),
        ("POST", "/v3/kv/range", '{"key":"YQ=="}'),
    ],
    ids=["v2", "long poll", "gateway"],
)
def test_what_a_client_has_read_of_a_stream_earns_that_stream_a_pause(monkeypatch, request_):
    async def main():
        async with running_api(max_request_bytes=4 << 20) as api:
            periods, taken = Periods(monkeypatch), 6 * BYTES_PER_PERIOD
            link, other = await Http2.connect(api.port), await Http2.connect(api.port)
            api.store.set("/large", "x" * 2_000_000, False, None, False, 0)
            assert await link.status(link.v3("kv/put", {"key": "a", "value": "x" * 2_000_000})) == 200
            link.unread.update((3, 5, 7))
            resumed, abandoned, unread = [link.request(*request_) for _ in range(3)]
            for stream in (3, 5):
                link.engine.set_local_window_size(taken, stream_id=stream)
            link.flush()
            await until(lambda: len(resumed.body) == len(abandoned.body) == taken and unread.body)
            await periods.pass_(4, other)
            assert (resumed.reset, abandoned.reset) == (None, None)
            await until(lambda: unread.reset == CANCEL)
            link.read(3)
            assert await link.status(resumed) == 200
            assert json.loads(resumed.body)
            for _ in range(3):  # a late acknowledgement of TCP is progress, and begins the count again
                await periods.pass_(0 if abandoned.reset else 8, other)
            await until(lambda: abandoned.reset == CANCEL)
            link.transport.abort()
            other.transport.abort()

    asyncio.run(main())


@pytest.mark.parametrize("last_stream", [0, 1, 11, 2**31 - 1], ids=["right", "old grpc-go", "net/http", "highest"])
def test_all_requests_before_a_goaway_are_answered(last_stream, caplog):
    async def main():
        async with running_api() as api:
            link = await Grpc.connect(api.port)
            watch = link.request("POST", "/v3/watch", '{"create_request":{"key":"YQ=="}}')
            poll = link.request("GET", "/v2/keys/a?wait=true")
            await until(lambda: watch.body and poll.headers)
            api.node.held = []
            puts = [link.v3("kv/put", {"key": "a"}), link.request("PUT", "/v2/keys/a", "value=1")]
            upload = link.request("PUT", "/v2/keys/b", "value=" + "x" * 200_000)  # its rest follows the GOAWAY
            link.transport.write(goaway(last_stream))
            await until(lambda: len(api.node.held) == 3 or link.goaways)
            for finish in api.node.held:
                finish()
            assert link.goaways == []
            assert [await link.status(one) for one in (*puts, upload, poll)] == [200, 201, 201, 200]
            await until(lambda: b'"events"' in watch.body)
            link.transport.abort()

    asyncio.run(main())
    assert set(caplog.messages) <= {"request took too long", "v3 request took too long"}


@with_toy()
async def test_a_stream_goes_on_after_a_goaway_that_comes_in_pieces(toy):
    client = await toy.connect()
    stream = client.open("/chat", message(b"before"), is_last=False)
    await until(lambda: client.responses[stream].messages)
    for byte in goaway(3, text=b"leaving"):
        client.transport.write(bytes([byte]))
        assert await toy.still_serves()
    client.send(stream, message(b"after"), is_last=True)
    assert (await client.ended(stream)).messages == [b"before", b"after"]


@with_toy()
async def test_the_end_of_the_last_response_after_a_goaway_may_be_read_late(toy, monkeypatch):
    monkeypatch.setattr("etcdpy.server.grpc.connection.LINGER_SECONDS", 0.0)
    client = await toy.connect({ngh2.Setting.INITIAL_WINDOW_SIZE: 1 << 30})
    stream = client.open("/large", message(b"20"))
    client.transport.write(goaway(0))
    assert len((await client.ended(stream)).messages[0]) == 1_000_000
    assert await toy.still_serves()
    assert not client.is_closed


@pytest.mark.parametrize("invalid", [frame(GOAWAY, 0, 1, bytes(8)), frame(GOAWAY, 0, 0, bytes(7)), goaway(1, 2)])
@with_toy()
async def test_an_invalid_goaway_ends_the_connection(toy, invalid):
    client = await toy.connect_raw()
    client.begin(request_frames(1, "/hold", b"") + invalid)
    await until(lambda: client.goaways)
    assert not client.payloads(DATA)
