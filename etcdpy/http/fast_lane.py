"""A fast HTTP server for simple requests. It answers them directly in `data_received`, without tasks and futures.

Each connection begins here. At the first request that is not simple, the connection is passed to aiohttp's protocol,
together with all bytes since the beginning of this request, and stays there. Such requests are streams and everything
else that the APIs don't accept here, incomplete heads, chunked, large or slow bodies, the headers `Expect` and
`Connection: close`, paths that are not normalised, HTTP/1.0, and invalid data. Both servers use the same functions of
the APIs, and `wire.encode`, so their responses are the same.

As in Go, the requests of a connection are answered in order, so a pipelined request sees the effects of the earlier
ones. httptools parses the headers. Clients usually repeat the same headers, so the results are remembered. Headers with
credentials are remembered only for their own connection. Memory is limited: a client that sends too many requests ahead
must wait, and a client that does not read its responses is disconnected after `STALL_SECONDS`.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, TypeAlias, TypeVar, cast

import httptools

from etcdpy.golang.path import BadEscape, clean_path, unescape
from etcdpy.http.client_name import address_of, common_name_of, is_plain_loopback
from etcdpy.http.guard import Guard
from etcdpy.http.responses import Response
from etcdpy.http.stream import LargeResponse, LongPoll
from etcdpy.http.two_threads import Output, Write, write_all
from etcdpy.http.waiting_bytes import WaitingBytes
from etcdpy.http.wire import Framing, encode, encode_stream_head
from etcdpy.login.credentials import NO_CREDENTIALS, Credentials
from etcdpy.process.scheduler import LARGE, SMALL, Share, Turn
from etcdpy.process.work import Work

Reply: TypeAlias = Callable[[object], None]
"""Gets a `Response`, a `LargeResponse` or a `LongPoll`."""

Answer: TypeAlias = Callable[[bytes, Credentials, Work, Reply], None]
"""Answers a request with this body, by calling the function once, now or later."""

Prepare: TypeAlias = Callable[[str, str, str, str | None], Answer | None]
"""Gets the method, path, query and content type of a request. Returns None if the request is not simple. The result is
remembered, so it must not depend on anything else."""

BODY_SECONDS = 1.0
STALL_SECONDS = 10.0
MAX_HEAD_BYTES: Final = 8 << 10
MAX_BODY_BYTES: Final = 64 << 10
MAX_BUFFERED_BYTES: Final = 256 << 10
MAX_TURN_BYTES: Final = 256 << 10
"""Responses wait for the end of an iteration of the event loop only up to this sum."""
MANY_POLLS: Final = 64
"""If so many long polls end together, two threads send their responses."""
MAX_REMEMBERED: Final = 4096
MAX_REMEMBERED_OWN: Final = 8
MAX_REMEMBERED_BYTES: Final = 1024

_REQUEST_LINE: Final = re.compile(rb"(GET|PUT|POST|DELETE) (/[!\"$-~]*) HTTP/1\.1\r\n")
_ANY_LINE: Final = b"PUT / HTTP/1.1\r\n"
_PLAIN_HEADERS: Final = frozenset(
    (
        b"host",
        b"user-agent",
        b"accept",
        b"accept-encoding",
        b"accept-language",
        b"connection",
        b"content-type",
        b"content-length",
        b"authorization",
    )
)
_LENGTH: Final = re.compile(rb"[0-9]{1,9}")
_HOST: Final = re.compile(rb"[A-Za-z0-9.:_\-\[\]]+")


class PlainHeaders(NamedTuple):
    """The parsed headers of a simple request. `authorization` is empty without credentials. `host_is_safe` says whether
    the host name is also allowed on a loopback address."""

    content_type: str | None
    content_length: int
    authorization: bytes
    host_is_safe: bool


class PlainRequest:
    """The head of a simple request, and the function that answers it."""

    __slots__ = ("answer", "headers")

    def __init__(self, headers: PlainHeaders, answer: Answer) -> None:
        self.headers = headers
        self.answer = answer


Parsed = TypeVar("Parsed", PlainHeaders, PlainRequest)


def remember(parsed: dict[bytes, Parsed], data: bytes, result: Parsed, limit: int) -> None:
    """Clients usually send the same data again. When there are `limit` results, all are forgotten."""
    if len(data) <= MAX_REMEMBERED_BYTES:
        if len(parsed) >= limit:
            parsed.clear()
        parsed[data] = result


class Lane:
    """The common state of all connections. `slow_lane` creates aiohttp's protocol for a connection. `waiting`
    counts the requests behind long polls."""

    def __init__(
        self,
        prepare: Prepare,
        slow_lane: Callable[[], asyncio.Protocol],
        waiting: WaitingBytes,
        date: Callable[[], str],
        cors: str,
        max_body_bytes: int,
        guard: Guard = Guard(),  # noqa: B008 - immutable
        names_from_certificates: bool = False,
    ) -> None:
        self.prepare = prepare
        self.slow_lane = slow_lane
        self.waiting = waiting
        self.date = date
        self.framing = Framing(cors=cors)
        self.max_body_bytes = min(MAX_BODY_BYTES, max_body_bytes)
        self.guard = guard
        self.names_from_certificates = names_from_certificates
        self.connections: set[FastLane] = set()
        self._answers: list[Write] = []
        self._ended_polls: list[LongPoll] = []
        self._in_turn = False
        self._turn_bytes = 0
        self._call_soon = asyncio.get_running_loop().call_soon
        self._requests: dict[bytes, PlainRequest] = {}
        self._headers: dict[bytes, PlainHeaders] = {}

    def __call__(self) -> asyncio.Protocol:
        return cast(asyncio.Protocol, FastLane(self))

    def write(self, output: Output, data: bytes) -> None:
        """Sends a response. The first one in an iteration of the event loop is sent immediately, and the others
        together at its end. Then a client on the same machine is woken up only once, which is the most expensive part
        of sending.

        Large responses are sent immediately, because only a transport with data can report that the client does not
        read."""
        self._turn_bytes += len(data)
        if self._in_turn:
            self._answers.append((output, data))
        else:
            self._in_turn = True
            self._call_soon(self.flush)
            output.transport.write(data)
        if self._turn_bytes > MAX_TURN_BYTES:
            self.flush()

    def flush(self) -> None:
        """Sends the waiting responses."""
        self._in_turn = False
        self._turn_bytes = 0
        answers, self._answers = self._answers, []
        if min(len(answers), len(self._ended_polls)) >= MANY_POLLS:
            write_all(answers)
            return
        for output, data in answers:
            output.transport.write(data)

    def close_soon(self, poll: LongPoll) -> None:
        """Frees a long poll after the waiting responses are sent, because one event may end thousands of them."""
        if not self._ended_polls:
            self._call_soon(self._close_polls)
        self._ended_polls.append(poll)

    def _close_polls(self) -> None:
        while self._ended_polls:
            self._ended_polls.pop().close()

    def close(self) -> None:
        """Closes all connections that were not passed to aiohttp."""
        for connection in list(self.connections):
            connection.close()

    def parse(self, head: bytes, own_headers: dict[bytes, PlainHeaders]) -> PlainRequest | None:
        """Parses the head of a request. Returns None if it is not simple. `own_headers` are headers with credentials:
        only the connection that has sent them remembers them."""
        request = self._requests.get(head)
        if request is None:
            request = self._parse(head, own_headers)
            if request is not None and not request.headers.authorization:
                remember(self._requests, head, request, MAX_REMEMBERED)
        return request

    def _parse(self, head: bytes, own_headers: dict[bytes, PlainHeaders]) -> PlainRequest | None:
        line = _REQUEST_LINE.match(head)
        if line is None:
            return None
        headers = self._parse_headers(head[line.end() :], own_headers)
        if headers is None:
            return None
        method = line[1].decode("ascii")
        path, _, query = line[2].decode("ascii").partition("?")
        try:
            path = unescape(path)
        except BadEscape:
            return None
        has_body = method in ("PUT", "POST")  # other methods are answered without waiting for the body
        if clean_path(path) != path or headers.content_length > (self.max_body_bytes if has_body else 0):
            return None
        answer = self.prepare(method, path, query, headers.content_type)
        return None if answer is None else PlainRequest(headers, answer)

    def _parse_headers(self, block: bytes, own_headers: dict[bytes, PlainHeaders]) -> PlainHeaders | None:
        """`block` has the headers and the empty line after them. Returns None if they are not simple."""
        known = self._headers.get(block) or own_headers.get(block)
        if known is not None:
            return known
        fields = _plain_headers(block)
        if fields is None:
            return None
        host = fields[b"host"].decode("ascii")
        if not self.guard.is_safe_host(host, on_loopback=False):
            return None
        headers = PlainHeaders(
            fields[b"content-type"].decode("latin-1") if b"content-type" in fields else None,
            int(fields.get(b"content-length", b"0")),
            fields.get(b"authorization", b"").strip(),
            self.guard.is_safe_host(host, on_loopback=True),
        )
        if headers.authorization:
            remember(own_headers, block, headers, MAX_REMEMBERED_OWN)
        else:
            remember(self._headers, block, headers, MAX_REMEMBERED)
        return headers


class _Headers:
    """Collects the headers that httptools has parsed."""

    def __init__(self) -> None:
        self.found: list[tuple[bytes, bytes]] = []

    def on_header(self, name: bytes, value: bytes) -> None:
        self.found.append((name.lower(), value))


def _plain_headers(block: bytes) -> dict[bytes, bytes] | None:
    """The headers by their lower-case names. None if a header is unknown, invalid or repeated."""
    headers = _Headers()
    try:
        httptools.HttpRequestParser(headers).feed_data(_ANY_LINE + block)
    except (httptools.HttpParserError, httptools.HttpParserUpgrade):
        return None
    values = dict(headers.found)
    if len(values) != len(headers.found) or not _PLAIN_HEADERS.issuperset(values):
        return None
    if values.get(b"connection", b"keep-alive").lower() != b"keep-alive":
        return None
    if not _HOST.fullmatch(values.get(b"host", b"")) or not _LENGTH.fullmatch(values.get(b"content-length", b"0")):
        return None
    return values


class FastLane:
    """A connection with simple requests. It has the methods of `asyncio.Protocol`, but does not inherit from it: that
    would make the compiled class slower."""

    __slots__ = (
        "_buffer",
        "_busy",
        "_checks_host",
        "_chunks",
        "_connection_credentials",
        "_credentials",
        "_deadline",
        "_has_ended",
        "_is_paused",
        "_is_writable",
        "_lane",
        "_output",
        "_own_headers",
        "_poll",
        "_running",
        "_share",
        "_transport",
        "_turn",
        "_unsent_bytes",
        "_work",
    )

    def __init__(self, lane: Lane) -> None:
        self._lane = lane
        self._transport: asyncio.Transport
        self._output: Output
        self._buffer = b""
        self._share = Share()
        self._turn = Turn(self._share, self._take_turn)
        self._work = Work(self._share)
        self._chunks: Iterator[bytes] | None = None  # the rest of a large response
        self._busy = False  # a request is being answered, or waits for its turn
        self._poll: LongPoll | None = None  # its head is sent, and its body is not
        self._running = False  # `_run` is on the stack
        self._has_ended = False  # the client sends no more
        self._is_writable = True
        self._unsent_bytes = 0  # at the last check
        self._is_paused = False
        self._checks_host = True
        self._connection_credentials = NO_CREDENTIALS
        self._own_headers: dict[bytes, PlainHeaders] = {}
        self._credentials = NO_CREDENTIALS  # the last ones that were sent
        self._deadline: asyncio.TimerHandle | None = None

    # What the event loop calls.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's class is not a subclass of it
        self._output = Output(self._transport)
        self._lane.connections.add(self)
        self._checks_host = is_plain_loopback(transport)
        common_name = common_name_of(transport) if self._lane.names_from_certificates else None
        self._connection_credentials = Credentials(b"", common_name, address_of(transport))

    def data_received(self, data: bytes) -> None:
        self._buffer = self._buffer + data if self._buffer else data
        if self._busy or not self._is_writable:
            if len(self._buffer) > MAX_BUFFERED_BYTES and not self._is_paused:
                self._is_paused = True
                self._transport.pause_reading()
            self._limit_poll()
            return
        self._run()

    def pause_writing(self) -> None:
        self._is_writable = False
        self._expect_progress()

    def resume_writing(self) -> None:
        self._is_writable = True
        self._clear_deadline()
        if self._chunks is not None:
            self._turn.schedule()
        elif not self._busy:
            self._continue()

    def connection_lost(self, exc: Exception | None) -> None:
        self._lane.connections.discard(self)
        self._clear_deadline()
        self._close_poll()
        self._turn.close()
        self._work.end()
        self._chunks = None
        self._buffer = b""
        self._own_headers = {}
        self._busy = True  # no more requests are answered

    def eof_received(self) -> bool:
        """The client sends no more requests, but may wait for responses. Then the connection is closed after the last
        one. (asyncio's TLS does not support half-closed connections.) A long poll may never end, so its client counts
        as disconnected."""
        self._has_ended = True
        self._share.hang_up()
        self._lane.flush()
        is_waiting = (self._busy or not self._is_writable) and self._poll is None
        return is_waiting and self._transport.get_extra_info("sslcontext") is None

    # Answering the received requests in order.

    def _run(self) -> None:
        """Answers the requests in the buffer, until one is incomplete or must wait for the cluster."""
        self._running = True
        while self._buffer and not self._busy and self._is_writable:
            if not self._share.has_turn():
                self._wait_for_turn()
            elif not self._begin_next():
                break
        self._running = False
        if self._deadline is None and self._buffer and not self._busy and self._is_writable:
            self._call_later(BODY_SECONDS, self._hand_over)
        if len(self._buffer) <= MAX_BUFFERED_BYTES:
            self._resume_reading()

    def _begin_next(self) -> bool:
        """Begins to answer the first request in the buffer. Returns False if its body is incomplete, or if it is not
        simple."""
        buffer = self._buffer
        head_end = buffer.find(b"\r\n\r\n") + 4
        head = buffer[:head_end]
        request = self._lane.parse(head, self._own_headers) if 4 <= head_end <= MAX_HEAD_BYTES else None
        if request is None:
            self._hand_over()
            return False
        headers = request.headers
        if self._checks_host and not headers.host_is_safe:
            self._hand_over()
            return False
        end = head_end + headers.content_length
        if len(buffer) < end:
            return False
        self._clear_deadline()
        self._busy = True
        self._buffer = buffer[end:]
        credentials = (
            self._credentials_of(headers.authorization) if headers.authorization else self._connection_credentials
        )
        self._work = Work(self._share)
        request.answer(buffer[head_end:end], credentials, self._work, self._reply)
        return True

    def _credentials_of(self, authorization: bytes) -> Credentials:
        if authorization != self._credentials.authorization:
            self._credentials = Credentials(
                authorization, self._connection_credentials.common_name, address_of(self._transport)
            )
        return self._credentials

    def _reply(self, answer: object) -> None:
        if type(answer) is Response and not self._transport.is_closing():
            self._lane.write(self._output, encode(answer, self._lane.date(), self._lane.framing))
            self._work.end()
            self._busy = False
            if not self._running:
                self._continue()
        elif isinstance(answer, LongPoll):
            self._begin_poll(answer)
        elif isinstance(answer, LargeResponse) and not self._transport.is_closing():
            lane = self._lane
            lane.write(self._output, encode_stream_head(200, answer.headers, lane.date(), lane.framing))
            self._chunks, self._turn.kind = answer.chunks(lane.framing), LARGE
            self._turn.schedule()

    def _begin_poll(self, poll: LongPoll) -> None:
        if self._transport.is_closing():
            poll.close()
            return
        lane = self._lane
        lane.write(self._output, encode_stream_head(200, poll.headers, lane.date(), lane.framing))
        self._poll = poll
        poll.wait(lane.framing, self._finish_poll)
        self._limit_poll()

    def _limit_poll(self) -> None:
        """A long poll may wait forever. So it needs a client that is still there, and the data behind it counts."""
        if self._poll is None:
            return
        if self._has_ended:
            self.close()
        elif self._buffer:
            self._lane.waiting.update(self, len(self._buffer))

    def _finish_poll(self, rest: bytes, is_complete: bool) -> None:
        if self._transport.is_closing():
            return
        self._lane.write(self._output, rest)
        self._close_poll()
        if not is_complete:
            self.close()
        elif self._buffer or self._has_ended:  # the next request must not run in the middle of a change
            self._wait_for_turn()
        else:
            self._busy = False

    def _close_poll(self) -> None:
        if self._poll is not None:
            self._lane.close_soon(self._poll)
            self._poll = None
            if self._buffer:
                self._lane.waiting.update(self, 0)

    def _wait_for_turn(self) -> None:
        self._busy = True
        self._turn.schedule()

    def _take_turn(self) -> bool:
        if self._chunks is not None and not self._send_chunk(self._chunks):
            return self._is_writable and not self._transport.is_closing()
        self._busy = False
        self._continue()
        return False

    def _send_chunk(self, chunks: Iterator[bytes]) -> bool:
        """Returns whether the response is complete."""
        if not self._is_writable or self._transport.is_closing():
            return False
        self._lane.flush()  # it may have the head
        try:
            data = next(chunks, None)
        except ConnectionError:
            self._transport.abort()
            return False
        if data is not None:
            self._transport.write(data)
            return False
        self._chunks, self._turn.kind = None, SMALL
        self._work.end()
        return True

    def _continue(self) -> None:
        """Continues with the next request, or closes the connection. If the client must read first, `resume_writing`
        calls this again.
        """
        if not self._is_writable:
            return
        if self._buffer:
            self._run()
        if self._has_ended and self._is_writable and not self._busy:
            self.close()

    # Ending the connection here.

    def close(self) -> None:
        """Closes the connection after the waiting responses."""
        self._lane.flush()
        self._transport.close()

    def force_close(self) -> None:
        self._close_poll()
        self._lane.flush()
        self._transport.abort()

    def _hand_over(self) -> None:
        """Passes the connection to aiohttp, after sending the waiting responses."""
        self._lane.flush()
        if not self._is_writable:  # aiohttp's protocol would not notice this, so `resume_writing` calls this again
            return
        self._busy = True
        self._turn.close()
        self._clear_deadline()
        self._lane.connections.discard(self)
        data, self._buffer = self._buffer, b""
        transport, slow_lane = self._transport, self._lane.slow_lane()
        transport.set_protocol(slow_lane)
        slow_lane.connection_made(transport)
        self._resume_reading()
        slow_lane.data_received(data)
        if self._has_ended and not slow_lane.eof_received():
            transport.close()

    def _expect_progress(self) -> None:
        self._unsent_bytes = self._transport.get_write_buffer_size()
        self._call_later(STALL_SECONDS, self._check_progress)

    def _check_progress(self) -> None:
        if self._transport.get_write_buffer_size() < self._unsent_bytes:
            self._expect_progress()
        else:
            self._transport.abort()

    def _resume_reading(self) -> None:
        if self._is_paused and not self._transport.is_closing():
            self._is_paused = False
            self._transport.resume_reading()

    def _call_later(self, seconds: float, what: Callable[[], None]) -> None:
        self._clear_deadline()
        self._deadline = asyncio.get_running_loop().call_later(seconds, what)

    def _clear_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
