"""Requests over HTTP/2 that are not gRPC have the handlers, guards and limits of HTTP/1.1."""

import asyncio
import json
import ssl
import time

import ngh2
import pytest

from etcdpy.server.grpc.http2 import REFUSED_STREAM, STREAM_WINDOW
from etcdpy.server.http.app import App, Route
from etcdpy.server.http.request import BodyTooLarge
from etcdpy.server.http.responses import Response
from etcdpy.server.http.stream import LargeResponse
from etcdpy.server.member import stop_deadline
from etcdpy.server.process import memory
from tests.etcdpy.server.grpc.toy_server import PIECE, with_toy
from tests.support.certificates import Authority
from tests.support.http2 import PING, Client
from tests.support.http_fakes import FORM, running_api
from tests.support.waiting import until

CANCEL = 8


def begin(client, method, target, body=None, headers=(), *, is_last=True, host="localhost"):
    fields = [(":method", method), (":scheme", "http"), (":path", target), (":authority", host), *headers]
    encoded = [(name.encode(), value.encode()) for name, value in fields]
    stream = client.engine.send_request(encoded, end_stream=is_last and body is None)
    if body is not None:
        client.engine.send_data(stream, body, end_stream=is_last)
    client.flush()
    return stream


async def closed(client, stream):
    """If the client sends the last frame, it has an event without any input."""
    await until(lambda: client.data_received(b"") or client.responses[stream].is_closed)
    return client.responses[stream]


async def ask(client, *arguments, **options):
    return await closed(client, begin(client, *arguments, **options))


def with_api(scenario, **options):
    async def main():
        async with running_api(**options) as api:
            client = await Client.connect(api.port)
            await scenario(api, client)
            client.transport.abort()

    asyncio.run(main())


FOREIGN = {"origin": "http://other.example"}
REQUESTS = [
    ("GET", "/version", None, {}),
    ("GET", "/health", None, {}),
    ("GET", "/missing", None, {}),
    ("GET", "/v2//keys?a=b", None, {}),
    ("POST", "/v3//kv/range", "{}", {}),
    ("GET", "/v2/keys/a", None, FOREIGN),
    ("HEAD", "/v2/keys/a", None, {}),
    ("GET", "/v2/keys/?recursive=true", None, {}),
    ("GET", "/v2/keys/a?wait=true&waitIndex=1", None, {}),
    ("PUT", "/v2/keys/a", "value=1&prevExist=false", {}),
    ("PUT", "/v2/keys/a", "value=" + "x" * 200_000, {}),
    ("PATCH", "/v2/keys/a", None, {}),
    ("POST", "/v2/keys/a", "value=1", FOREIGN),
    ("OPTIONS", "/v2/keys", None, FOREIGN),
    ("OPTIONS", "*", None, {}),
    ("GET", "/version", None, {"expect": "more"}),
    ("POST", "/snapshot", None, {"sec-fetch-site": "none"}),
    ("POST", "/snapshot", None, {}),
    ("POST", "/v3/kv/range", '{"key":"YQ=="}', {"grpc-timeout": "1S"}),
    ("POST", "/v3/kv/range", '{"key":"YQ=="}', {"grpc-timeout": "soon"}),
    ("POST", "/v3/maintenance/status", "{}", {}),
    ("GET", "/ui/", None, {}),
    ("HEAD", "/ui/", None, {}),
]
OF_THE_TRANSPORT = ("date", "connection", "transfer-encoding", "content-length")


def test_the_responses_are_those_of_http_1():
    async def scenario(api, client):
        await api.ask("PUT", "/v2/keys/a", "value=" + "x" * 90_000)
        await api.ask("POST", "/v3/kv/put", json.dumps({"key": "YQ==", "value": "eHh4" * 25_000}))
        for method, target, body, headers in REQUESTS:
            lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
            one = await api.ask(method, target, body, headers=lines)
            form = [("content-type", FORM), ("content-length", str(len(body)))] if body else []
            two = await ask(client, method, target, body and body.encode(), [*headers.items(), *form])
            expected = {":status": str(one.status), **{name.lower(): value for name, value in one.headers}}
            found = {name.decode(): value.decode() for name, value in two.headers.items()}
            assert "date" in found
            for name in OF_THE_TRANSPORT:
                expected.pop(name, None), found.pop(name, None)
            assert (found, bytes(two.body), two.reset or 0) == (expected, one.body, 0), (method, target)

    with_api(scenario, max_request_bytes=120_000)


def test_a_small_body_without_a_length_needs_no_task(monkeypatch):
    async def scenario(api, client):
        response = await ask(client, "PUT", "/v2/keys/a", b"value=1", [("content-type", FORM)])
        assert json.loads(response.body)["node"]["value"] == "1"

    monkeypatch.setattr("etcdpy.server.grpc.exchange.Exchange", lambda stream: stream.abort())
    with_api(scenario)


@pytest.mark.parametrize(("host", "status"), [("evil.example", b"403"), ("evil.example/", b"400"), ("", b"200")])
def test_the_authority_is_checked_like_a_host(host, status):
    async def scenario(api, client):
        assert (await ask(client, "GET", "/v2/keys", host=host)).headers[b":status"] == status
        assert (await ask(client, "GET", "/v2/keys")).headers[b":status"] == b"200"

    with_api(scenario)


def test_watches_and_calls_share_a_connection_and_a_reset_ends_only_its_own():
    async def scenario(api, client):
        poll, stream, reset = (begin(client, "GET", f"/v2/keys/a?wait=true{more}") for more in ("", "&stream=true", ""))
        watch = begin(client, "POST", "/v3/watch", b'{"create_request":{"key":"YQ=="}}')
        await until(lambda: client.responses[watch].body and api.store.hub.count == 3)
        client.engine.reset_stream(reset)
        assert (await client.call("/etcdserverpb.KV/Put", b"\n\1a\x12\1b")).status == (0, "")
        assert api.store.hub.count == 2
        for value in "12":
            await ask(client, "PUT", f"/v2/keys/a?value={value}")
        assert json.loads((await closed(client, poll)).body)["node"]["value"] == "1"
        await until(lambda: client.responses[stream].body.count(b"\n") == 2)
        assert b'"value":"Yg=="' in client.responses[watch].body
        client.transport.abort()
        await until(lambda: api.store.hub.count == api.node.state.v3.store.watches.count == 0)

    with_api(scenario)


@pytest.mark.plain
def test_a_snapshot_that_fails_does_not_look_complete(monkeypatch):
    async def scenario(api, client):
        assert (await ask(client, "POST", "/snapshot")).reset == CANCEL

    def fails_halfway(_):
        yield bytes(1 << 20)
        raise MemoryError

    monkeypatch.setattr("etcdpy.server.member.state_machine.FrozenState.dump", fails_halfway)
    with_api(scenario)


class Pages:
    """/large has so many pieces, /upload takes 1 MB, /hold waits for the test, and /endless waits for ever."""

    def __init__(self):
        self.requests, self.pieces_made, self.released = [], 0, asyncio.Event()

    @classmethod
    async def of(cls, toy, server_tls=None, client_tls=None):
        pages = cls()
        app = App({"/": Route((), pages.handle)}, names_from_certificates=True)
        protocol = toy.server.beside(None, app)
        listening = await asyncio.get_running_loop().create_server(protocol, "127.0.0.1", 0, ssl=server_tls)
        client = await Client.connect(listening.sockets[0].getsockname()[1], ssl=client_tls)
        toy.clients.append(client)
        await client.call("/echo")
        listening.close()
        return pages, client

    async def handle(self, request):
        self.requests.append(request)
        if request.path == "/large":
            return LargeResponse("", self.pieces(int(request.query)), request.work)
        if request.path == "/endless":
            request.work.make_endless()
            await asyncio.Event().wait()
        if request.path == "/hold":
            await self.released.wait()
        try:
            return Response(200, "", b"%d" % (len(await request.read(1_000_000)) // int(request.query or 1)))
        except BodyTooLarge:
            return Response(413, "", close=True)

    def pieces(self, count):
        for _ in range(count):
            self.pieces_made += 1
            yield PIECE


@with_toy()
async def test_a_large_response_is_made_as_fast_as_the_client_reads(toy):
    pages, client = await Pages.of(toy)
    stream = begin(client, "GET", "/large?40")
    client.unread.add(stream)
    await until(lambda: len(client.responses[stream].body) == 65_535)
    assert (await ask(client, "GET", "/large?1")).body == PIECE
    assert pages.pieces_made <= 4
    client.read(stream)
    assert (await closed(client, stream)).body == PIECE * 40


@with_toy()
async def test_a_client_that_reads_nothing_loses_only_that_stream(toy, monkeypatch):
    monkeypatch.setattr("etcdpy.server.process.memory.STALL_SECONDS", 0.01)
    pages, client = await Pages.of(toy)
    stream = begin(client, "GET", "/large?40")
    client.unread.add(stream)
    assert (await closed(client, stream)).reset == CANCEL
    assert pages.requests[0].work.has_ended
    assert (await client.call("/echo", b"ok")).messages == [b"ok"]


@with_toy()
async def test_a_body_has_a_limit_and_a_deadline(toy, monkeypatch):
    monkeypatch.setattr("etcdpy.server.grpc.plain_stream.LINGER_SECONDS", 0.01)
    _, client = await Pages.of(toy)
    assert (await ask(client, "PUT", "/upload", bytes(1_000_000))).body == b"1000000"
    assert (await ask(client, "PUT", "/upload", bytes(3_000_000))).headers[b":status"] == b"413"
    monkeypatch.setattr("etcdpy.server.http.incoming.BODY_GRACE_SECONDS", 0.01)
    assert (await ask(client, "PUT", "/upload", b"a", is_last=False)).headers[b":status"] == b"408"


@with_toy()
async def test_uploads_wait_for_memory_and_small_requests_pass_them(toy, monkeypatch):
    monkeypatch.setattr(memory, "CONNECTION_BYTES", 1_000_000)
    monkeypatch.setattr(memory, "STALL_SECONDS", 1000.0)  # no pause counts as a jam
    pages, client = await Pages.of(toy)
    length = [("content-length", "900000")]
    slow = begin(client, "PUT", "/upload", b"a", length, is_last=False)
    others = [begin(client, "PUT", "/upload", bytes(900_000), length) for _ in range(3)]
    await until(lambda: len(pages.requests) == 4)
    assert (await ask(client, "PUT", "/upload", b"abc")).body == b"3"
    assert pages.requests[0].work.share.memory.for_request(900_000).total == 900_000
    assert client.engine.queued_body_size() > 3 * 800_000
    client.send(slow, bytes(899_999), is_last=True)
    assert [(await closed(client, one)).body for one in (slow, *others)] == [b"900000"] * 4
    assert pages.requests[0].work.share.memory.for_request(900_000).total == 0


@pytest.mark.plain
@with_toy()
async def test_a_slow_upload_is_no_jam_but_one_that_stands_still_is(toy, monkeypatch):
    monkeypatch.setattr(memory, "CONNECTION_BYTES", 1_000_000)
    monkeypatch.setattr(memory, "monotonic", lambda: now)
    now, length = 0.0, [("content-length", "900000")]
    pages, client = await Pages.of(toy)
    slow = begin(client, "PUT", "/upload", b"a", length, is_last=False)
    waiting = begin(client, "PUT", "/upload", bytes(900_000), length)
    await until(lambda: len(pages.requests) == 2)
    pool = pages.requests[0].work.share.memory.for_request(900_000)
    (reservation,) = await until(lambda: [one for one in pool._granted if one.on_stalled])
    for _ in range(3):
        now += 0.3
        client.send(slow, b"a")
        await until(lambda now=now: reservation.moved_at == now)
    assert pool.total == 900_000
    now += 1
    assert (await closed(client, waiting)).body == b"900000"


@with_toy()
async def test_a_client_that_expects_100_continue_gets_it(toy):
    _, client = await Pages.of(toy)
    stream = begin(client, "PUT", "/upload", None, [("expect", "100-continue")], is_last=False)
    await until(lambda: any(kind == 1 and one == stream for kind, _, one, _ in client.frames))
    client.send(stream, b"abc", is_last=True)
    assert (await closed(client, stream)).body == b"3"


@with_toy()
async def test_a_handler_sees_one_cookie_and_values_without_blanks(toy):
    pages, client = await Pages.of(toy)
    await ask(client, "GET", "/", None, [("cookie", "a=1"), ("authorization", " b "), ("cookie", "c=2")])
    assert (pages.requests[0].headers["Cookie"], pages.requests[0].authorization) == ("a=1; c=2", "b")


@with_toy()
async def test_a_handler_sees_the_name_in_the_certificate_and_the_address(toy, tmp_path):
    authority = Authority(tmp_path)
    server_tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.path)
    server_tls.load_cert_chain(*authority.issue("member").files)
    server_tls.verify_mode = ssl.CERT_REQUIRED
    pages, client = await Pages.of(toy, server_tls, authority.client(authority.issue("ann")))
    await ask(client, "GET", "/")
    assert (pages.requests[0].common_name, pages.requests[0].address) == ("ann", "127.0.0.1")


@with_toy()
async def test_a_bug_in_a_handler_is_logged_and_gives_status_500(toy, caplog):
    _, client = await Pages.of(toy)
    assert (await ask(client, "GET", "/?0")).headers[b":status"] == b"500"
    assert "ZeroDivisionError" in caplog.text


@with_toy()
async def test_a_connection_with_plain_requests_may_ping_often(toy):
    _, client = await Pages.of(toy)
    await ask(client, "GET", "/")
    for count in range(1, 7):
        client.engine.ping(bytes(8))
        client.flush()
        await until(lambda: len(client.payloads(PING)) == count)  # noqa: B023
    assert client.goaways == []


@with_toy()
async def test_the_stop_waits_for_requests_but_not_for_endless_ones(toy, monkeypatch):
    monkeypatch.setattr(stop_deadline, "STOP_SECONDS", 600)
    pages, client = await Pages.of(toy)
    held, endless = begin(client, "GET", "/hold"), begin(client, "POST", "/endless", is_last=False)
    await until(lambda: len(pages.requests) == 2)
    stopping = asyncio.create_task(toy.stop())
    assert (await closed(client, endless)).reset == CANCEL
    pages.released.set()
    assert (await closed(client, held)).body == b"0"
    await stopping


@with_toy()
async def test_the_stop_does_not_wait_for_a_stream_that_has_begun(toy, monkeypatch):
    """v2's watches with `stream=true` don't end by themselves."""

    class Endless:
        headers = ""

        async def send(self, client, framing):
            client.write(b"first")
            await asyncio.Event().wait()

    async def endless(pages, request):
        return Endless()

    monkeypatch.setattr(stop_deadline, "STOP_SECONDS", 600)
    monkeypatch.setattr(Pages, "handle", endless)
    _, client = await Pages.of(toy)
    stream = begin(client, "GET", "/endless")
    await until(lambda: client.responses[stream].body)
    stopping = asyncio.create_task(toy.stop())
    assert (await closed(client, stream)).reset == CANCEL
    await stopping


@with_toy()
async def test_a_response_that_waits_for_the_member_has_not_stalled(toy, monkeypatch):
    def pieces():
        done_at = time.monotonic() + 5 * memory.STALL_SECONDS
        while time.monotonic() < done_at:
            yield b""
        yield b"late"

    async def slow(pages, request):
        return LargeResponse("", pieces(), request.work)

    monkeypatch.setattr(memory, "STALL_SECONDS", 0.01)
    monkeypatch.setattr(Pages, "handle", slow)
    _, client = await Pages.of(toy)
    assert (await ask(client, "GET", "/large")).body == b"late"


@with_toy()
async def test_uploads_beyond_the_memory_can_be_retried_and_no_window_shrinks(toy, monkeypatch):
    monkeypatch.setattr(memory, "QUEUED_BYTES", 1 << 20)
    _, client = await Pages.of(toy)
    for _ in range(30):
        last = begin(client, "PUT", "/hold", bytes(70_000), [("content-length", "70000")])
        assert (await client.call("/echo", b"ok")).messages == [b"ok"]
    assert (await closed(client, last)).reset == REFUSED_STREAM
    assert client.engine.remote_settings[ngh2.Setting.INITIAL_WINDOW_SIZE] == STREAM_WINDOW


@pytest.mark.parametrize("headers", [[], [("content-length", "70000")]])
@with_toy()
async def test_bodies_that_follow_all_heads_shrink_no_window_and_only_waiting_ones_are_refused(
    toy, monkeypatch, headers
):
    monkeypatch.setattr(memory, "QUEUED_BYTES", 4 << 20)
    monkeypatch.setattr(memory, "CONNECTION_BYTES", 1)
    monkeypatch.setattr(memory, "STALL_SECONDS", 1000.0)  # no pause counts as a jam
    pages, client = await Pages.of(toy)
    first, *waiting = [begin(client, "PUT", "/upload", None, headers, is_last=False) for _ in range(80)]
    await until(lambda: len(pages.requests) == 80)
    for stream in waiting:
        client.engine.send_data(stream, bytes(70_000), end_stream=True)
        client.flush()
    await until(lambda: any(client.responses[stream].reset == REFUSED_STREAM for stream in waiting))
    assert client.engine.remote_settings[ngh2.Setting.INITIAL_WINDOW_SIZE] == STREAM_WINDOW
    client.engine.send_data(first, bytes(70_000), end_stream=True)
    client.flush()
    responses = [await closed(client, stream) for stream in (first, *waiting)]
    assert responses[0].body == b"70000"
    assert any(one.body == b"70000" for one in responses[1:])
    assert all(one.body == b"70000" or one.reset == REFUSED_STREAM for one in responses)
