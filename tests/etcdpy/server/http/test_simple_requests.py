"""A connection of HTTP/1.x: the requests that it answers without a task, those that get one, and its limits."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import count
from typing import Any
from unittest.mock import Mock

import pytest

from etcdpy.server.http import direct
from etcdpy.server.http.connection import BODY_SECONDS, MAX_BUFFERED_BYTES, Connection, Port
from etcdpy.server.http.direct import MAX_REMEMBERED, MAX_REMEMBERED_BYTES, Answer, DirectRoutes, Reply
from etcdpy.server.http.guard import Guard
from etcdpy.server.http.output import MANY_POLLS
from etcdpy.server.http.parser import RequestParser
from etcdpy.server.http.responses import Response
from etcdpy.server.http.stream import LongPoll
from etcdpy.server.login.credentials import Credentials
from tests.support.simulated_time import in_simulated_time
from tests.support.steps import use_up_the_budget

pytestmark = pytest.mark.plain  # it changes the constants, which are compiled


@pytest.fixture(autouse=True)
def _time_stands_still(monkeypatch: pytest.MonkeyPatch) -> None:
    """So a slow machine doesn't make a request wait for its turn."""
    monkeypatch.setattr("etcdpy.server.process.scheduler.monotonic", float)


HIGH_WATER = 64 << 10
FORM = "application/x-www-form-urlencoded"
HEAD = f"PUT /v2/keys/a HTTP/1.1\r\nHost: h\r\nContent-Type: {FORM}\r\nContent-Length: {{}}\r\n\r\n"


def put(body: str = "value=x") -> bytes:
    return (HEAD.format(len(body)) + body).encode()


def get(path: str = "/v2/keys/a", headers: str = "Host: h\r\n") -> bytes:
    return f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode()


class FakeTransport(asyncio.Transport):
    """Its client reads everything at once, or nothing until `client_reads` is called."""

    def __init__(self) -> None:
        super().__init__({"sockname": ("127.0.0.1", 2379), "peername": ("127.0.0.1", 50000)})
        self.client_is_reading = True
        self.unsent_bytes = 0
        self.written: list[bytes] = []
        self.protocol: Any = None
        self.reading = True
        self.aborted = False

    def write(self, data: Any) -> None:
        self.written.append(data)
        if not self.client_is_reading:
            was_writable = self.unsent_bytes <= HIGH_WATER
            self.unsent_bytes += len(data)
            if was_writable and self.unsent_bytes > HIGH_WATER:
                self.protocol.pause_writing()

    def set_write_buffer_limits(self, high=None, low=None):
        assert high == HIGH_WATER

    def client_reads(self, size: int) -> None:
        was_paused = self.unsent_bytes > HIGH_WATER
        self.unsent_bytes -= size
        if was_paused and self.unsent_bytes <= HIGH_WATER:
            self.protocol.resume_writing()

    def get_write_buffer_size(self) -> int:
        return self.unsent_bytes

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self.protocol = protocol

    def pause_reading(self) -> None:
        assert self.reading
        self.reading = False

    def resume_reading(self) -> None:
        assert not self.reading
        self.reading = True

    def is_closing(self) -> bool:
        return self.aborted

    def abort(self) -> None:
        self.aborted = True

    close = write_eof = abort


class FakeApi:
    """Records all requests for keys. Answers immediately, or later if `answer` is None."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, str, str, str | None, bytes]] = []
        self.credentials: list[Credentials] = []
        self.replies: list[Reply] = []
        self.answer: Response | None = Response(200, "", b"ok\n")

    def prepare(self, method: str, path: str, query: str, content_type: str | None) -> Answer | None:
        def answer(body: bytes, credentials: Credentials, work: object, reply: Reply) -> None:
            self.asked.append((method, path, query, content_type, body))
            self.credentials.append(credentials)
            if self.answer is None:
                self.replies.append(reply)
            else:
                reply(self.answer)

        return answer if (path + "/").startswith("/v2/keys/") and "wait=true" not in query else None


class Bench:
    def __init__(self, limit: int = 1 << 20) -> None:
        self.keys = FakeApi()
        self.slow: list[str] = []
        """The method and the target of each request that has got a task."""
        self.port = Port(self._in_task, DirectRoutes(self.keys.prepare, limit, Guard(), False), lambda: "now", "", True)
        self.transport = FakeTransport()
        self.connection = Connection(self.port)
        self.transport.set_protocol(self.connection)
        self.connection.connection_made(self.transport)

    def _in_task(self, connection: Connection, request: RequestParser) -> Any:
        self.slow.append(f"{request.method} {request.target}")
        return Mock()

    def receive(self, data: bytes) -> None:
        self.connection.data_received(data)

    @property
    def written(self) -> list[bytes]:
        self.port.batch.flush()
        return self.transport.written

    def close(self) -> None:
        self.connection.connection_lost(None)


def in_loop(test: Callable[[Bench], None]) -> None:
    async def scenario() -> None:
        bench = Bench()
        test(bench)
        bench.close()

    asyncio.run(scenario())


def test_a_simple_write_is_answered_immediately() -> None:
    def test(bench: Bench) -> None:
        bench.receive(put())
        assert bench.keys.asked == [("PUT", "/v2/keys/a", "", FORM, b"value=x")]
        assert bench.written == [
            b"HTTP/1.1 200 OK\r\nDate: now\r\nContent-Length: 3\r\nContent-Type: text/plain; charset=utf-8\r\n\r\nok\n"
        ]
        assert bench.slow == []

    in_loop(test)


@pytest.mark.parametrize("size", [1, 2, 7, 100])
def test_a_body_may_arrive_in_pieces_of_any_size(size: int) -> None:
    def test(bench: Bench) -> None:
        for value in ("x", "yy"):
            head, body = put(f"value={value}").split(b"\r\n\r\n")
            bench.receive(head + b"\r\n\r\n")
            for start in range(0, len(body), size):
                bench.receive(body[start : start + size])
        assert [body for *_, body in bench.keys.asked] == [b"value=x", b"value=yy"]
        assert len(bench.written) == 2
        assert bench.slow == []

    in_loop(test)


def test_requests_that_arrive_together_are_separated() -> None:
    def test(bench: Bench) -> None:
        bench.receive(put() + get("/v2/keys/b?recursive=true") + put("value=yy"))
        assert [(method, path, query, body) for method, path, query, _, body in bench.keys.asked] == [
            ("PUT", "/v2/keys/a", "", b"value=x"),
            ("GET", "/v2/keys/b", "recursive=true", b""),
            ("PUT", "/v2/keys/a", "", b"value=yy"),
        ]
        assert len(bench.written) == 3

    in_loop(test)


def test_a_pipelined_request_waits_for_the_answer_to_the_one_before() -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(put() + get())
        assert len(bench.keys.asked) == 1
        bench.keys.replies.pop()(Response(201, "", b"1"))
        assert len(bench.keys.asked) == 2
        bench.keys.replies.pop()(Response(200, "", b"2"))
        assert [data[-1:] for data in bench.written] == [b"1", b"2"]

    in_loop(test)


def test_a_client_that_asks_for_keep_alive_needs_no_task() -> None:
    def test(bench: Bench) -> None:
        bench.receive(get(headers="Host: h\r\nConnection: Keep-Alive\r\n"))
        assert len(bench.keys.asked) == 1
        assert not bench.slow

    in_loop(test)


CHUNKED = b"PUT /v2/keys/a HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"


def test_a_body_in_chunks_needs_no_task() -> None:
    def test(bench: Bench) -> None:
        for piece in (CHUNKED, b"6\r\nval", b"ue=\r\n", b"1\r\nx\r\n0\r\n", b"\r\n" + get()):
            assert not bench.keys.asked
            bench.receive(piece)
        assert [body for *_, body in bench.keys.asked] == [b"value=x", b""]

    in_loop(test)


@pytest.mark.parametrize("size", [2048, 2049])
@pytest.mark.parametrize("header", ["", "Connection: close\r\n", "Connection: Keep-Alive\r\n"])
def test_http_1_0_keeps_its_connection_only_on_request_and_after_a_body_with_a_length(header: str, size: int) -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = Response(200, "", bytes(size))
        bench.receive(get(headers=f"Host: h\r\n{header}").replace(b"1.1", b"1.0") + get())
        is_kept = "Keep" in header and size == 2048
        assert [data[:8] for data in bench.written] == [b"HTTP/1.0", b"HTTP/1.1"][: 1 + is_kept]
        assert bench.written[0].endswith(b"\r\n\r\n" + bytes(size))
        assert (b"keep-alive" in bench.written[0], bench.transport.aborted) == (is_kept, not is_kept)

    in_loop(test)


ODD = {
    "another endpoint": b"GET /v2/members HTTP/1.1\r\nHost: h\r\n\r\n",
    "a name that only begins like ours": get("/v2/keysfoo"),
    "HEAD": b"HEAD /v2/keys/a HTTP/1.1\r\nHost: h\r\n\r\n",
    "HTTP/1.2": b"GET /v2/keys/a HTTP/1.2\r\nHost: h\r\n\r\n",
    "chunks in HTTP/1.0": CHUNKED.replace(b"1.1", b"1.0") + b"0\r\n\r\n",
    "chunks with a length": CHUNKED.replace(b"Host", b"Content-Length: 0\r\nHost") + b"0\r\n\r\n",
    "trailers": CHUNKED + b"0\r\nA: b\r\n\r\n",
    "a large chunk": CHUNKED + b"fffff\r\n" + bytes(70_000),
    "many chunks": CHUNKED + b"1\r\nx\r\n" * 40,
    "no Host": get(headers=""),
    "two Hosts": get(headers="Host: h\r\nHost: i\r\n"),
    "two lengths": get(headers="Host: h\r\nContent-Length: 0\r\nContent-Length: 0\r\n"),
    "an empty Host": get(headers="Host: \r\n"),
    "chunked": get(headers="Host: h\r\nTransfer-Encoding: chunked\r\n"),
    "Expect": get(headers="Host: h\r\nExpect: 100-continue\r\n"),
    "Connection": get(headers="Host: h\r\nConnection: close, TE\r\n"),
    "credentials twice": get(headers="Host: h\r\nAuthorization: Basic eDp5\r\nAuthorization: Basic eDp5\r\n"),
    "a host that DNS may have been rebound to": get(headers="Host: evil.example\r\n"),
    "Origin": get(headers="Host: h\r\nOrigin: http://a\r\n"),
    "a signed length": get(headers="Host: h\r\nContent-Length: +4\r\n"),
    "a huge length": get(headers="Host: h\r\nContent-Length: 99999999999999999999\r\n"),
    "a large body": HEAD.format(70_000).encode(),
    "a body where none counts": get(headers="Host: h\r\nContent-Length: 3\r\n"),
    "a space before the colon": get(headers="Host: h\r\nAccept : x\r\n"),
    "a folded header": get(headers="Host: h\r\nAccept: x\r\n y\r\n"),
    "a bare line feed": b"GET /v2/keys/a HTTP/1.1\nHost: h\r\n\r\n",
    "a bare line feed in a header": get(headers="Host: h\r\nAccept: x\nAccept: y\r\n"),
    "a carriage return in a header": get(headers="Host: h\r\nA: x\rContent-Length: 1\r\n"),
    "a carriage return before an ignored header": get(headers="Host: h\r\r\nA: x\r\n"),
    "a line without a colon": get(headers="Host: h\r\nA: x\r\nB\r\n"),
    "too many headers": get(headers="Host: h\r\n" + "A: x\r\n" * 100),
    "metadata of gRPC": get(headers="Host: h\r\nGrpc-Metadata-Token: x\r\n"),
    "a NUL in a header": get(headers="Host: h\r\nAccept: \0\r\n"),
    "an unclean path": get("/v2/keys/a/../b"),
    "an escaped unclean path": get("/v2/keys/%2e%2e/b"),
    "a bad escape": get("/v2/keys/%zz"),
    "bytes beyond ASCII": b"GET /v2/keys/\xff HTTP/1.1\r\nHost: h\r\n\r\n",
    "two spaces": b"GET  /v2/keys/a HTTP/1.1\r\nHost: h\r\n\r\n",
    "an absolute target": b"GET http://h/v2/keys/a HTTP/1.1\r\nHost: h\r\n\r\n",
    "TLS": b"\x16\x03\x01\x02\x00\r\n\r\n",
}


@pytest.mark.parametrize("request_", ODD.values(), ids=ODD.keys())
def test_unusual_requests_get_a_task_or_are_refused(request_: bytes) -> None:
    def test(bench: Bench) -> None:
        bench.receive(get() + request_)
        assert len(bench.keys.asked) == 1
        assert len(bench.slow) + sum(data.startswith(b"HTTP/1.1 400 ") for data in bench.written) == 1

    in_loop(test)


def test_a_large_header_is_refused_in_a_request_that_is_otherwise_simple() -> None:
    def test(bench: Bench) -> None:
        bench.receive(get(headers=f"Host: h\r\nAccept: {'a' * 9000}\r\n"))
        assert (bench.written[0][:12], bench.keys.asked) == (b"HTTP/1.1 431", [])

    in_loop(test)


@pytest.mark.parametrize("form", [put, lambda body: CHUNKED + b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body.encode())])
def test_a_small_limit_for_bodies_applies_here_too(form) -> None:
    async def scenario() -> None:
        bench = Bench(limit=20)
        bench.receive(form("a" * 9) + form("a" * 21))
        assert (len(bench.keys.asked), len(bench.slow)) == (1, 1)

    asyncio.run(scenario())


def test_large_responses_wait_for_the_client_and_leave_in_pieces() -> None:
    async def scenario() -> None:
        bench = Bench()
        bench.transport.client_is_reading = False
        bench.keys.answer = Response(200, "", b"v" * 1_000_000)
        bench.receive(get() * 50)
        while len(bench.keys.asked) < 3:
            await asyncio.sleep(1)
            assert HIGH_WATER < bench.transport.unsent_bytes <= 2 * HIGH_WATER
            assert len(bench.keys.asked) <= 1 + sum(map(len, bench.written)) / 1_000_000
            bench.transport.client_reads(bench.transport.unsent_bytes)
        bench.close()

    in_simulated_time(scenario())


def test_credentials_are_passed_on_and_only_their_connection_remembers_them() -> None:
    def test(bench: Bench) -> None:
        secret = "Basic YWxpY2U6c2VjcmV0"
        for _ in range(2):
            bench.receive(get(headers=f"Host: h\r\nauthorization: {secret} \r\nAccept: x\r\n"))
        bench.receive(HEAD.format(3).replace("\r\n\r\n", f"\r\nAuthorization:{secret}\r\n\r\nv=1").encode())
        assert [given.authorization for given in bench.keys.credentials] == [secret.encode()] * 3
        bench.receive(get())
        assert bench.keys.credentials[3].authorization == b""
        assert secret not in str(bench.port.direct.headers)

    in_loop(test)


def test_the_same_headers_serve_all_keys() -> None:
    def test(bench: Bench) -> None:
        for key in range(5):
            bench.receive(get(f"/v2/keys/{key}"))
        assert [asked[1] for asked in bench.keys.asked] == [f"/v2/keys/{key}" for key in range(5)]

    in_loop(test)


def test_a_request_that_the_api_does_not_accept_gets_a_task() -> None:
    def test(bench: Bench) -> None:
        bench.receive(get("/v2/keys/a?wait=true"))
        assert bench.slow == ["GET /v2/keys/a?wait=true"]
        assert bench.written == []

    in_loop(test)


def test_a_request_gets_a_task_only_after_earlier_ones_are_answered() -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(put() + ODD["HEAD"])
        assert bench.slow == []
        bench.keys.replies.pop()(Response(201, "", b"1"))
        assert len(bench.written) == 1
        assert bench.slow == ["HEAD /v2/keys/a"]

    in_loop(test)


def test_a_client_that_sends_too_many_requests_ahead_must_wait() -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(put() + get())
        bench.receive(get())
        assert bench.transport.reading
        bench.receive(get() * (MAX_BUFFERED_BYTES // len(get()) + 1))
        assert not bench.transport.reading
        bench.keys.answer = Response(200, "", b"ok")
        bench.keys.replies.pop()(Response(201, "", b"1"))
        assert bench.transport.reading

    in_loop(test)


def test_a_client_that_does_not_read_gets_no_more_responses() -> None:
    def test(bench: Bench) -> None:
        bench.connection.pause_writing()
        bench.receive(get() + get())
        assert bench.keys.asked == []
        bench.connection.resume_writing()
        assert len(bench.written) == 2

    in_loop(test)


def test_a_client_with_many_requests_does_not_delay_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.process.scheduler.monotonic", count(step=0.0001).__next__)

    async def scenario() -> None:
        bench = Bench()
        bench.keys.answer = Response(200, "", b"v" * 1_000)
        bench.receive(get() * 500)
        assert 1 < len(bench.keys.asked) < 300
        await reached(lambda: len(bench.keys.asked) == 500)
        assert len(bench.written) == 500
        bench.close()

    asyncio.run(scenario())


def test_a_response_for_a_disconnected_client_is_dropped() -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(put() + get())
        bench.transport.aborted = True
        bench.close()
        bench.keys.replies.pop()(Response(201, "", b"1"))
        assert bench.written == []
        assert len(bench.keys.asked) == 1

    in_loop(test)


def test_a_long_poll_for_a_disconnected_client_is_closed() -> None:
    """The client may leave while its password is checked."""

    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(get())
        bench.transport.aborted = True
        bench.close()
        poll = Mock(LongPoll)
        bench.keys.replies.pop()(poll)
        poll.close.assert_called_once()
        assert bench.written == []

    in_loop(test)


def test_a_slow_body_gets_a_task(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.http.connection.BODY_SECONDS", 0.01)

    async def scenario() -> None:
        bench = Bench()
        bench.receive(put()[:-3])
        await reached(lambda: bench.slow)
        assert bench.slow == ["PUT /v2/keys/a"]
        bench.close()

    asyncio.run(scenario())


def test_a_body_that_arrives_byte_by_byte_gets_a_task(monkeypatch: pytest.MonkeyPatch) -> None:
    """More bytes must not extend the deadline."""
    monkeypatch.setattr("etcdpy.server.http.connection.BODY_SECONDS", 0.05)

    async def scenario() -> None:
        bench = Bench()
        bench.receive(HEAD.format(60_000).encode())

        def has_task_after_another_byte() -> bool:
            bench.receive(b"a")
            return bool(bench.slow)

        await reached(has_task_after_another_byte)
        bench.close()

    asyncio.run(scenario())


def test_a_client_that_has_left_gets_no_task(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.http.connection.BODY_SECONDS", 0.01)

    async def scenario() -> None:
        gone, later = Bench(), Bench()
        gone.receive(put()[:-3])
        gone.close()
        later.receive(put()[:-3])
        await reached(lambda: later.slow)
        assert gone.slow == []
        later.close()

    asyncio.run(scenario())


def test_responses_are_sent_in_order_without_another_request() -> None:
    async def scenario() -> None:
        bench = Bench()
        for number in range(3):
            bench.keys.answer = Response(200, "", b"%d" % number)
            bench.receive(get())
        await reached(lambda: len(bench.transport.written) == 3)
        assert [data[-1:] for data in bench.transport.written] == [b"0", b"1", b"2"]
        bench.close()

    asyncio.run(scenario())


def test_only_a_limited_number_of_heads_is_remembered() -> None:
    def test(bench: Bench) -> None:
        for key in range(MAX_REMEMBERED + 10):
            bench.receive(get(f"/v2/keys/{key}", f"Host: h{key}\r\n"))
        assert 0 < len(bench.port.direct.headers) <= MAX_REMEMBERED
        before = bench.port.direct.remembered.cache_info()
        assert before.currsize == MAX_REMEMBERED
        bench.receive(get("/v2/keys/" + "a" * MAX_REMEMBERED_BYTES))
        assert bench.port.direct.remembered.cache_info() == before

    in_loop(test)


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.process.memory.STALL_SECONDS", 0.01)


async def until_a_later_client_is_cut_off() -> None:
    """Deadlines pass in order, so every earlier one is over then."""
    later = Bench()
    later.connection.pause_writing()
    await reached(lambda: later.transport.aborted)
    later.close()


@pytest.mark.usefixtures("impatient")
def test_a_client_that_never_reads_is_disconnected() -> None:
    async def scenario() -> None:
        bench = Bench()
        bench.connection.pause_writing()
        bench.receive(get())
        await reached(lambda: bench.transport.aborted)
        bench.close()

    asyncio.run(scenario())


@pytest.mark.usefixtures("impatient")
def test_a_client_that_never_reads_is_disconnected_during_quorum_reads() -> None:
    """Their responses come later, as with `quorum=true`."""

    async def scenario() -> None:
        bench = Bench()
        bench.transport.client_is_reading = False
        bench.keys.answer = None
        bench.receive(get() * 3)
        bench.keys.replies.pop()(Response(200, "", b"v" * 2 * HIGH_WATER))
        assert bench.keys.replies == []
        await reached(lambda: bench.transport.aborted)
        bench.close()

    asyncio.run(scenario())


@pytest.mark.usefixtures("impatient")
def test_a_client_that_reads_again_stays_connected() -> None:
    async def scenario() -> None:
        bench = Bench()
        bench.connection.pause_writing()
        bench.connection.resume_writing()
        await until_a_later_client_is_cut_off()
        assert not bench.transport.aborted
        bench.connection.pause_writing()
        await reached(lambda: bench.transport.aborted)
        bench.close()

    asyncio.run(scenario())


@pytest.mark.usefixtures("impatient")
def test_a_client_that_reads_slowly_stays_connected() -> None:
    async def scenario() -> None:
        bench = Bench()
        unsent = iter(range(1_000_005, 1_000_000, -1))
        bench.transport.get_write_buffer_size = lambda: next(unsent, 1_000_000)  # type: ignore[method-assign]
        bench.connection.pause_writing()
        await reached(lambda: bench.transport.aborted)
        assert next(unsent, None) is None, "the client was still reading"
        bench.close()

    asyncio.run(scenario())


async def reached(condition: Callable[[], object]) -> None:
    deadline = asyncio.get_running_loop().time() + 10
    while not condition():
        assert asyncio.get_running_loop().time() < deadline
        await asyncio.sleep(0.005)


def test_each_request_of_a_connection_has_its_own_credentials() -> None:
    """A proxy sends the requests of many users on one connection."""

    def test(bench: Bench) -> None:
        logins = ["Basic YTpi", "Basic eDp5", "Basic YTpi"]
        for login in logins:
            bench.receive(get(headers=f"Host: h\r\nAuthorization: {login}\r\n"))
        assert [given.authorization.decode() for given in bench.keys.credentials] == logins

    in_loop(test)


def test_the_deadline_of_a_body_ends_when_it_is_complete() -> None:
    """Otherwise, a task could answer the next request first."""

    async def scenario() -> None:
        bench = Bench()
        bench.keys.answer = None
        bench.receive(put()[:-3])
        bench.receive(put()[-3:] + get())
        await asyncio.sleep(2 * BODY_SECONDS)
        assert bench.slow == []
        bench.close()

    in_simulated_time(scenario())


def test_a_client_must_wait_each_time_that_it_sends_too_many_requests_ahead() -> None:
    def test(bench: Bench) -> None:
        ahead = put("v" * (MAX_BUFFERED_BYTES // 8)) * 8
        for requests in (ahead, ahead):
            bench.connection.pause_writing()
            bench.receive(requests)
            assert not bench.transport.reading
            bench.connection.resume_writing()
            assert bench.transport.reading

    in_loop(test)


def test_a_client_that_closes_its_sending_side_gets_the_waiting_responses_first() -> None:
    def test(bench: Bench) -> None:
        bench.receive(get() * 3)
        bench.connection.eof_received()
        assert (len(bench.transport.written), bench.transport.aborted) == (3, True)

    in_loop(test)


def test_a_connection_with_half_a_head_ends_if_its_client_sends_no_more() -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(get() + b"GET /v2/ke")
        assert bench.connection.eof_received()
        bench.keys.replies.pop()(Response(200, "", b"1"))
        assert bench.transport.aborted

    in_loop(test)


def test_a_connection_remembers_only_a_few_credentials() -> None:
    def test(bench: Bench) -> None:
        for number in range(3 * direct.MAX_REMEMBERED_OWN):
            bench.receive(get(headers=f"Host: h\r\nAuthorization: {number}\r\n"))
        assert 0 < len(bench.connection._path._own) <= direct.MAX_REMEMBERED_OWN

    in_loop(test)


def test_a_slow_reader_that_sends_no_more_gets_all_its_responses() -> None:
    def test(bench: Bench) -> None:
        bench.transport.client_is_reading = False
        bench.keys.answer = Response(200, "", bytes(2 * HIGH_WATER))
        bench.receive(get() * 3)
        assert bench.connection.eof_received(), "the event loop must not close the connection"
        for answered in (1, 2, 3):
            assert (len(bench.keys.asked), bench.transport.aborted) == (answered, False)
            bench.port.batch.flush()
            bench.transport.client_reads(bench.transport.unsent_bytes)
        assert bench.transport.aborted

    in_loop(test)


@pytest.mark.parametrize("end", [Connection.close, Connection.abort])
def test_the_waiting_responses_are_sent_before_the_connection_ends(end: Callable[[Connection], None]) -> None:
    def test(bench: Bench) -> None:
        bench.receive(get() * 3)
        end(bench.connection)
        assert (len(bench.transport.written), bench.transport.aborted) == (3, True)

    in_loop(test)


def test_the_address_of_the_client_is_known_without_credentials_too() -> None:
    def test(bench: Bench) -> None:
        bench.receive(get() + get(headers="Host: h\r\nAuthorization: Basic YTpi\r\n"))
        assert [credentials.address for credentials in bench.keys.credentials] == ["127.0.0.1"] * 2

    in_loop(test)


def test_a_repeated_request_is_prepared_once_and_its_credentials_are_reused() -> None:
    def test(bench: Bench) -> None:
        bench.port.direct._prepare = prepare = Mock(wraps=bench.keys.prepare)
        bench.receive((get("/v2/keys/a") + get("/v2/keys/b")) * 3)
        assert prepare.call_count == 2
        bench.receive(get(headers="Host: h\r\nAuthorization: Basic YTpi\r\n") * 2)
        assert bench.keys.credentials[-1] is bench.keys.credentials[-2]

    in_loop(test)


def test_later_responses_of_a_turn_are_sent_together_at_its_end() -> None:
    async def scenario() -> None:
        bench = Bench()
        for turn in range(2):
            bench.receive(get() * 3)
            assert len(bench.transport.written) == 3 * turn + 1
            await asyncio.sleep(0)
            assert len(bench.transport.written) == 3 * turn + 3

    in_simulated_time(scenario())


def test_a_client_must_wait_until_most_of_its_requests_are_answered() -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(get())
        bench.receive(get() * (2 * MAX_BUFFERED_BYTES // len(get())))
        bench.keys.replies.pop()(Response(200, "", b"ok\n"))
        assert (len(bench.keys.asked), bench.transport.reading) == (2, False)

    in_loop(test)


def test_a_lost_connection_executes_no_more_requests() -> None:
    async def scenario() -> None:
        bench = Bench()
        use_up_the_budget()
        bench.receive(get() + put())
        bench.transport.abort()
        bench.connection.connection_lost(None)
        await asyncio.sleep(2 * BODY_SECONDS)
        assert (bench.keys.asked, bench.slow) == ([], [])

    in_simulated_time(scenario())


def test_a_slow_body_gets_a_task_after_an_earlier_one_was_in_time() -> None:
    async def scenario() -> None:
        bench = Bench()
        for piece in (put()[:-1], put()[-1:], put()[:-1]):
            bench.receive(piece)
        await asyncio.sleep(2 * BODY_SECONDS)
        assert bench.slow == ["PUT /v2/keys/a"]

    in_simulated_time(scenario())


def test_a_connection_without_a_waiting_request_needs_no_task() -> None:
    async def scenario() -> None:
        bench = Bench()
        bench.receive(get())
        await asyncio.sleep(2 * BODY_SECONDS)
        assert bench.slow == []

    in_simulated_time(scenario())


def test_a_request_for_an_upgrade_gets_a_task() -> None:
    def test(bench: Bench) -> None:
        bench.receive(get(headers="Host: h\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"))
        assert bench.slow == ["GET /v2/keys/a"]

    in_loop(test)


def test_any_host_name_is_simple_on_an_address_that_is_not_loopback() -> None:
    """Most clients of a real cluster use such a name, and they must not be slower than local ones."""

    def test(bench: Bench) -> None:
        bench.transport.get_extra_info = {"sockname": ("10.0.0.1", 2379)}.get  # type: ignore[assignment]
        bench.connection.connection_made(bench.transport)
        bench.receive(get(headers="Host: etcd.example\r\n"))
        assert (len(bench.keys.asked), bench.slow) == (1, [])

    in_loop(test)


def begin_poll(bench: Bench) -> Callable[[bytes, bool], None]:
    """Answers the waiting request with a long poll. Returns the function that ends it."""
    bench.keys.replies.pop()(poll := Mock(LongPoll, headers=""))
    finish: Callable[[bytes, bool], None] = poll.wait.call_args.args[1]
    return finish


@pytest.mark.parametrize("login", ["", "Authorization: Basic eDp5\r\n"])
def test_known_headers_are_not_parsed_again(login: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(direct, "_Headers", parser := Mock(wraps=direct._Headers))
    in_loop(
        lambda bench: bench.receive(
            b"".join(get(f"/v2/keys/{key}", f"Host: h\r\nTrace: {key}\r\n{login}") for key in "abc")
        )
    )
    parser.assert_called_once()


@pytest.mark.parametrize(
    ("polls", "answers", "is_shared"),
    [(MANY_POLLS, MANY_POLLS, True), (MANY_POLLS - 1, MANY_POLLS, False), (MANY_POLLS, MANY_POLLS - 1, False)],
)
def test_two_threads_send_only_the_answers_of_many_long_polls(
    polls: int, answers: int, is_shared: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.server.http.output.write_all", write_all := Mock())

    def test(bench: Bench) -> None:
        for _ in range(polls):
            bench.port.batch.close_soon(Mock(LongPoll))
        bench.receive(get() * (1 + answers))  # the first answer of a turn does not wait
        assert (len(bench.written), write_all.called) == (1 if is_shared else 1 + answers, is_shared)

    in_loop(test)


def test_a_client_that_sends_no_more_does_not_wait_for_its_long_poll() -> None:
    async def scenario() -> None:
        bench = Bench()
        bench.keys.answer = None
        bench.receive(get())
        begin_poll(bench)
        bench.connection.eof_received()
        await reached(lambda: bench.transport.aborted)

    in_simulated_time(scenario())


def test_the_end_of_a_long_poll_is_not_written_to_a_closing_connection() -> None:
    def test(bench: Bench) -> None:
        bench.keys.answer = None
        bench.receive(get())
        finish = begin_poll(bench)
        bench.transport.abort()
        finish(b"event", True)
        assert b"event" not in bench.written

    in_loop(test)


def test_requests_behind_a_short_wait_do_not_count_as_waiting_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.process.memory.UNPARSED_BYTES", 0)

    def test(bench: Bench) -> None:
        bench.keys.answer = None
        for _ in range(2):
            bench.receive(get())
        assert not bench.transport.aborted

    in_loop(test)


def test_a_client_that_must_wait_is_paused_only_once() -> None:
    def test(bench: Bench) -> None:
        bench.connection.pause_writing()
        bench.receive(put("v" * (MAX_BUFFERED_BYTES // 8)) * 8)
        bench.receive(get())
        assert not bench.transport.reading

    in_loop(test)


def test_a_client_that_sends_no_more_loses_its_connection_after_a_long_poll_with_a_past_event() -> None:
    async def scenario() -> None:
        bench = Bench()
        bench.keys.answer = None
        bench.receive(get())
        assert bench.connection.eof_received()
        bench.keys.replies.pop()(Mock(LongPoll, headers="", wait=lambda framing, finish: finish(b"event", True)))
        await asyncio.sleep(1)
        assert (bench.written[-1], bench.transport.aborted) == (b"event", True)

    in_simulated_time(scenario())


def test_a_connection_that_waits_for_its_turn_takes_only_one_large_read() -> None:
    def test(bench: Bench) -> None:
        use_up_the_budget()
        bench.receive(b"a" * 256_000)
        assert not bench.slow
        assert not bench.transport.reading

    in_loop(test)
