"""The gRPC transport with clients that keep to the protocol."""

import asyncio
import gc
import gzip

import ngh2
import pytest

from etcdpy.base.protocol.status import StatusError
from etcdpy.server.grpc.connection import Connection
from etcdpy.server.grpc.pings import BANDWIDTH_PROBE
from etcdpy.server.member import stop_deadline
from tests.etcdpy.server.grpc.toy_server import PIECE, with_toy
from tests.support.http2 import END_HEADERS, HEADERS, PING, PREFACE, SETTINGS, frame, head, literal, message
from tests.support.waiting import until

OK = (0, "")
GZIP = {"grpc-encoding": "gzip"}


@pytest.mark.parametrize("size", [0, 1, 16_379, 16_380, 65_530, 65_531, 2 << 20])
@with_toy()
async def test_a_message_of_any_allowed_size_arrives(toy, size):
    data = (bytes(range(251)) * (size // 251 + 1))[:size]
    response = await (await toy.connect()).call("/echo", data)
    assert (response.messages, response.status) == ([data], OK)


@with_toy()
async def test_a_request_may_come_byte_by_byte_and_end_with_an_empty_frame(toy):
    client = await toy.connect()
    stream = client.open("/echo", is_last=False)
    for byte in message(b"abc"):
        client.send(stream, bytes([byte]))
    client.send(stream, b"", is_last=True)
    assert (await client.ended(stream)).messages == [b"abc"]


@with_toy()
async def test_each_call_of_a_connection_is_served_by_its_own_headers(toy):
    client = await toy.connect()
    for path in ["/echo"] * 3 + ["/bug", "/echo", "/bug", "/bug", "/other", "/bug", "/echo"]:
        assert (await client.call(path, b"")).status[0] == {"/echo": 0, "/bug": 13, "/other": 12}[path]


@with_toy()
async def test_gzip_is_understood(toy):
    client = await toy.connect()
    stream = client.open("/chat", message(gzip.compress(b"small"), 1) + message(b"plain"), headers=GZIP)
    assert (await client.ended(stream)).messages == [b"small", b"plain"]


@pytest.mark.parametrize(
    ("path", "headers", "body", "code", "text"),
    [
        ("/other", {}, message(b""), 12, "no /other 100% ü"),
        ("/bug", {}, message(b""), 13, "internal server error"),
        ("/echo", {}, b"", 13, "no request"),
        ("/echo", {}, message(b"a") * 2, 13, "several requests"),
        ("/echo", {}, message(b"abc")[:-1], 13, "unexpected EOF"),
        ("/chat", {}, message(b"abc")[:3], 13, "unexpected EOF"),
        ("/echo", {}, message(b"a", 1), 13, "compressed flag set"),
        ("/echo", {}, message(b"a", 7), 13, "payload format 7"),
        ("/echo", GZIP, message(b"not gzip", 1), 13, "failed to decompress"),
        ("/echo", GZIP, message(gzip.compress(b"abc")[:-1], 1), 13, "failed to decompress"),
        ("/echo", GZIP, message(gzip.compress(bytes(3 << 20)), 1), 8, "after decompression larger than max"),
        ("/echo", {"grpc-encoding": "zstd"}, message(b""), 12, 'not installed for grpc-encoding "zstd"'),
        ("/echo", {"grpc-timeout": "5"}, message(b""), 13, 'malformed grpc-timeout: "5"'),
        ("/echo", {"grpc-timeout": "S"}, message(b""), 13, "malformed grpc-timeout"),
        ("/echo", {"grpc-timeout": "5s"}, message(b""), 13, "malformed grpc-timeout"),
        ("/echo", {"grpc-timeout": "123456789S"}, message(b""), 13, "malformed grpc-timeout"),
        ("/echo", {"content-type": "application/grpc-web"}, message(b""), 3, "application/grpc-web"),
        ("/echo", {":method": "PUT"}, message(b""), 13, '"PUT"'),
        ("/grpc.health.v1.Health/Check", {}, message(b"\x0a\x01x"), 5, "unknown service"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
@with_toy()
async def test_an_invalid_call_gets_a_status_and_the_connection_lives_on(toy, path, headers, body, code, text):
    client = await toy.connect()
    response = await client.ended(client.open(path, body, headers=headers))
    assert response.status[0] == code
    assert text in response.status[1]
    assert (await client.call("/echo")).status == OK


@with_toy()
async def test_a_message_that_is_too_large_is_refused_before_it_is_sent(toy):
    client = await toy.connect()
    response = await client.ended(client.open("/echo", message(bytes(3 << 20))[:100], is_last=False))
    assert response.status == (8, "grpc: received message larger than max (3145728 vs. 2097152)")
    await until(lambda: response.is_closed)
    assert response.reset == 0


@with_toy()
async def test_the_server_is_healthy(toy):
    client = await toy.connect()
    assert (await client.call("/grpc.health.v1.Health/Check")).messages == [b"\x08\x01"]
    watch = client.responses[client.open("/grpc.health.v1.Health/Watch", message(b""))]
    assert await until(lambda: watch.messages) == [b"\x08\x01"]


@pytest.mark.parametrize("allowed", ["0n", "30000u", "120m"])
@with_toy()
async def test_a_method_learns_that_its_call_has_ended(toy, allowed):
    client = await toy.connect()
    late = client.open("/hold", message(b""), headers={"grpc-timeout": allowed})
    reset, lost = (client.open("/hold", message(b""), headers={"grpc-timeout": "1H"}) for _ in range(2))
    assert (await client.ended(late)).status == (4, "context deadline exceeded")
    assert toy.cancelled == [late]
    client.engine.reset_stream(reset)
    client.flush()
    await until(lambda: toy.cancelled == [late, reset])
    client.transport.abort()
    await until(lambda: toy.cancelled == [late, reset, lost])


@with_toy()
async def test_a_large_response_is_made_as_the_client_reads_and_blocks_no_other_call(toy):
    client = await toy.connect()
    stream = client.open("/large", message(b"100"), is_read=False)
    await until(lambda: len(client.responses[stream].body) == 65_535)
    assert (await client.call("/large", b"20")).messages == [PIECE * 20]
    assert toy.pieces_made == 2 + 20
    client.read(stream)
    assert (await client.ended(stream)).messages == [PIECE * 100]


@with_toy()
async def test_a_response_that_fails_on_its_way_cancels_its_call(toy):
    def pieces(error):
        yield b""
        raise error

    client = await toy.connect()
    refused, broken = (client.open("/chat", is_last=False) for _ in range(2))
    await until(lambda: len(toy.held) == 2)
    toy.held[0].send_pieces(pieces(StatusError(8, "too large")), 0)
    toy.held[1].send_pieces(pieces(ValueError()), 0)
    assert (await client.ended(refused)).status == (8, "too large")
    assert await until(lambda: client.responses[broken].reset) == 2
    assert toy.cancelled == [refused, broken]


@with_toy()
async def test_a_closed_connection_needs_no_garbage_collection(toy):
    def connections():
        return sum(type(each) is Connection for each in gc.get_objects())

    gc.collect()
    before, client = connections(), await toy.connect()
    gc.disable()
    try:
        client.open("/chat", message(b"a"), is_last=False, headers={"grpc-timeout": "1H"})
        await client.call("/large", b"3")
        assert connections() == before + 1
        client.transport.abort()
        await until(lambda: connections() == before)
    finally:
        gc.enable()


@with_toy()
async def test_new_settings_open_the_windows_of_open_streams(toy):
    client = await toy.connect({ngh2.Setting.INITIAL_WINDOW_SIZE: 0})
    stream = client.open("/large", message(b"10"), is_read=False)
    await client.call("/other")
    client.engine.update_settings({ngh2.Setting.INITIAL_WINDOW_SIZE: 1 << 20})
    client.flush()
    assert (await client.ended(stream)).messages == [PIECE * 10]


@with_toy()
async def test_requests_wait_while_the_client_does_not_read_the_responses(toy):
    client, sent = await toy.connect(), [b"%1000d" % number for number in range(2000)]
    stream = client.open("/chat", b"".join(map(message, sent)), is_read=False)
    await until(lambda: len(client.responses[stream].body) == 65_535)
    for _ in range(10):
        await client.call("/other")
    assert toy.served < 200
    client.read(stream)
    assert (await client.ended(stream)).messages == sent


@with_toy()
async def test_requests_wait_while_the_method_pauses_them(toy):
    client = await toy.connect()
    stream = client.open("/chat", is_last=False)
    (call,) = await until(lambda: toy.held)
    call.pause()
    client.send(stream, message(b"a"), is_last=True)
    await client.call("/other")
    assert toy.served == 0
    call.resume()
    assert (await client.ended(stream)).messages == [b"a"]


@with_toy(max_streams=3)
async def test_calls_above_the_limit_of_streams_wait_in_the_client(toy):
    client = await toy.connect()
    await client.call("/echo")
    for _ in range(4):
        client.open("/hold", message(b""))
    await until(lambda: len(toy.held) == 3)
    assert client.engine.remote_settings[ngh2.Setting.MAX_CONCURRENT_STREAMS] == 3
    toy.held[0].finish()
    await until(lambda: len(toy.held) == 4)


@with_toy()
async def test_pings_that_follow_responses_or_measure_bandwidth_are_welcome(toy):
    client = await toy.connect()
    for _ in range(10):
        await client.call("/echo")
        client.engine.ping(bytes(8))
    client.open("/hold", message(b""))
    for _ in range(100):
        client.engine.ping(BANDWIDTH_PROBE)
    client.flush()
    await until(lambda: len(client.payloads(PING)) == 110)
    assert client.goaways == []


@with_toy(keepalive_interval=0.05, keepalive_timeout=0.5)
async def test_keepalive_closes_only_a_connection_that_does_not_respond(toy):
    alive, dead = await toy.connect(), await toy.connect_raw()
    dead.begin()
    await until(lambda: dead.is_closed)
    assert dead.payloads(PING) == [bytes(8)]
    assert len(alive.payloads(PING)) > 1
    assert (await alive.call("/echo")).status == OK


@with_toy()
async def test_the_stop_finishes_open_calls_and_ends_streams(toy):
    client, idle = await toy.connect(), await toy.connect()
    slow = client.open("/hold", message(b""))
    await until(lambda: toy.held)  # if it had to wait for its turn, the stream would overtake it
    endless = client.open("/chat", is_last=False)
    await until(lambda: len(toy.held) == 2 and idle.payloads(SETTINGS))
    stop = asyncio.create_task(toy.stop())
    on_its_way = client.open("/echo", message(b"late"))
    assert (await client.ended(endless)).status == (14, "the server is stopping")
    assert (await client.ended(on_its_way)).messages == [b"late"]
    await until(lambda: len(client.goaways) == 2)
    assert client.goaways == [(2**31 - 1, 0, ""), (on_its_way, 0, "")]
    assert not stop.done()
    toy.held[0].send(b"done")
    toy.held[0].finish()
    assert (await client.ended(slow)).messages == [b"done"]
    await stop
    await until(lambda: client.is_closed and idle.is_closed)


@with_toy()
async def test_the_stop_does_not_wait_for_ever(toy, monkeypatch):
    monkeypatch.setattr(stop_deadline, "STOP_SECONDS", stop_deadline.AFTER_REQUESTS + 0.25)
    monkeypatch.setattr("etcdpy.server.grpc.connection.NOTICE_SECONDS", 0.2)
    client = await toy.connect()
    stream = client.open("/hold", message(b""))
    await until(lambda: toy.held)
    await toy.stop()
    assert (await client.ended(stream)).status[0] == 14


@pytest.mark.parametrize("parts", [(b"GET / ",), (b"P", b"UT / "), (b"PRI * HTTP/", b"1.1")])
@with_toy()
async def test_all_else_goes_to_http_1(toy, parts):
    reader, writer = await asyncio.open_connection("127.0.0.1", toy.port)
    for part in parts:
        writer.write(part)
        assert await toy.still_serves()
    assert await reader.read(100) == b"HTTP/1.1 got " + b"".join(parts)
    writer.close()
    await writer.wait_closed()


@with_toy()
async def test_the_preface_may_come_in_pieces(toy):
    client = await toy.connect_raw()
    client.transport.write(PREFACE[:2])
    assert await toy.still_serves()
    client.transport.write(PREFACE[2:])
    await until(lambda: client.payloads(SETTINGS))


@with_toy()
async def test_the_log_explains_an_invalid_header_once(toy, caplog):
    client = await toy.connect_raw()
    headers = head("/echo", {"Capital": "a"})
    client.begin(b"".join(frame(HEADERS, END_HEADERS, stream, literal(headers)) for stream in (1, 3)))
    await until(lambda: caplog.records)
    assert await toy.still_serves()
    (record,) = caplog.records
    assert "header" in record.fields["reason"]
