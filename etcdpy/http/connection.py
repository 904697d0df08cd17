"""aiohttp's connection, with the behaviour of Go's net/http server.

It has the responses to invalid requests, the deadline for a head, and flow control. It knows nothing about etcd.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Any, cast

from aiohttp import web
from aiohttp.abc import AbstractStreamWriter

from cluster.errors import without_frames
from etcdpy.http.boundaries import MAX_HEADERS, NO_BODY, Body, Head
from etcdpy.http.fast_lane import FastLane
from etcdpy.http.incoming import Incoming
from etcdpy.http.request import BadRequest
from etcdpy.http.request_line import MAX_PARSED_LINE_BYTES, rewrite
from etcdpy.http.stalls import StallTimer
from etcdpy.http.stream import MAX_WRITE_BYTES
from etcdpy.http.wire import Framing, bare_error
from etcdpy.process.memory import UNSENT_BYTES
from etcdpy.process.record import REFUSALS
from etcdpy.process.scheduler import LARGE, TASK_SECONDS, Share, Turn
from etcdpy.process.work import Work

log = logging.getLogger(__name__)

HEAD_SECONDS = 10.0
IDLE_SECONDS = 3600.0
LINGER_SECONDS = 0.5
MAX_READ_AHEAD_BYTES = 64 << 10
FRAMES_AT_ONCE_BYTES = 8 << 10


class Sent(web.StreamResponse):
    """Tells aiohttp that the handler has already written its response."""

    def __init__(self, keep_alive: bool) -> None:
        super().__init__()
        self._keeps_alive = keep_alive

    @property
    def keep_alive(self) -> bool | None:
        return self._keeps_alive

    async def prepare(self, request: web.BaseRequest) -> AbstractStreamWriter | None:
        """Called by aiohttp when the handler has returned."""
        if self._keeps_alive:
            connection_of(request).request_ends()
        return None

    async def write_eof(self, data: bytes = b"") -> None:
        """Does nothing, because everything is written."""


def connection_of(request: web.BaseRequest) -> Connection:
    assert isinstance(request.protocol, Connection)
    return request.protocol


class Exchange(Incoming):
    """One request, and methods to write the response."""

    def __init__(self, request: web.BaseRequest) -> None:
        self._request = request
        self.transport = request.transport
        self.headers = request.headers
        self.method, self.target = connection_of(request).line or (request.method, request.raw_path)
        self.work = Work(connection_of(request).share)
        self.content_length = request.content_length
        self._draining = asyncio.Lock()
        self._pieces: list[memoryview] = []

    def validate_head(self) -> None:
        if self._request.version not in ((1, 0), (1, 1)):
            raise BadRequest("505 HTTP Version Not Supported")
        super().validate_head()
        if self._request.version == (1, 0):
            self.continue_is_due = False
        elif "Host" not in self.headers:
            raise BadRequest("400 Bad Request: missing required Host header")

    @property
    def framing(self) -> Framing:
        """While a client waits for `100 Continue`, it may or may not send the body. So the beginning of the next
        request is unknown, and the connection must be closed."""
        request = self._request
        ends = connection_of(request).must_end or (self.continue_is_due and request.body_exists)
        return Framing(request.version.minor, request.keep_alive and not ends, self.method == "HEAD")

    async def make_room(self, size: int, limit: int) -> int:
        if not self.content_length and not size:  # most chunked bodies are small
            return MAX_READ_AHEAD_BYTES
        await self.work.room_for_request(self.content_length or limit)
        return limit

    async def next_piece(self) -> bytes:
        if self.continue_is_due:
            self.continue_is_due = False
            self.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        if self._request.transport is None:  # aiohttp raises a RuntimeError if the client left before the handler ran
            raise ConnectionResetError("client disconnected")
        try:
            return await self._request.content.readany()
        except web.RequestPayloadError as error:  # aiohttp keeps these exceptions
            without_frames(error)
            raise BadRequest() from None
        except ConnectionError as error:
            raise ConnectionResetError(str(without_frames(error))) from None

    def write(self, data: bytes) -> None:
        if self._pieces or len(data) > MAX_WRITE_BYTES:
            if not self._pieces:  # the task ends with the last piece, or with the connection
                asyncio.gather(self.drained(), return_exceptions=True)
            self._pieces += [memoryview(data)[at : at + UNSENT_BYTES] for at in range(0, len(data), UNSENT_BYTES)]
        else:
            self._write_now(data)

    def _write_now(self, data: bytes | memoryview) -> None:
        transport = self.transport  # an attribute, to be fast: one event may go to thousands of clients
        if transport is not None and not transport.is_closing():
            self.work.share.bytes_out += len(data)
            transport.write(data)

    @property
    def is_congested(self) -> bool:
        return bool(self._pieces or (self.transport and self.transport.get_write_buffer_size() > UNSENT_BYTES))

    async def drained(self) -> None:
        """Writes the pieces, and waits until the write buffer is small. A client that stalls is disconnected.

        A timeout around `drain` would not work: after one cancellation, aiohttp cancels each further call."""
        if self.transport is not None and self.is_congested:
            async with self._draining:  # both sides of a websocket may wait
                timer = StallTimer(self.transport, self.abort, self.work, lambda: len(self._pieces))
                try:
                    await self._request.writer.drain()
                    while self._pieces:
                        await self.work.in_turn(lambda: self._write_now(self._pieces.pop(0)), LARGE)
                        await self._request.writer.drain()
                except ConnectionError as error:  # a future in aiohttp's frame keeps it
                    raise without_frames(error) from None
                finally:
                    timer.cancel()

    def stream_begins(self) -> None:
        connection_of(self._request).stream_begins()

    def abort(self) -> None:
        if self.transport is not None:
            self.transport.abort()


class Connection(web.RequestHandler):
    """One connection of a `Server`.

    aiohttp gets one request at a time: first the complete head, then the pieces of the body. Later requests wait until
    this one is answered. So a request line that the parser would refuse can be replaced, and a part of a body can never
    look like a request line.
    """

    def __init__(self, server: Server, lane: FastLane | None, **kwargs: Any) -> None:
        super().__init__(server, **kwargs)
        self.share = Share() if lane is None else lane.share
        self._turn = Turn(self.share, self._feed)
        self._lane, self._server = lane, server
        self._has_answered = False
        self._received = bytearray()
        self._has_ended = False  # the client has closed its sending side
        self._head = Head()
        self._head_deadline: asyncio.TimerHandle | None = None
        self.line: tuple[str, str] | None = None  # the original method and target, if they were replaced for the parser
        self._body = NO_BODY
        self._is_answering = False
        self.is_stream = False
        self._is_websocket = self._is_spared = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.share.connect(cast(asyncio.Transport, transport), self.force_close, self._server.is_for_clients)
        super().connection_made(transport)

    async def start(self) -> None:
        """The task of the connection. If it ended as cancelled, it would keep aiohttp's frame, which refers to it."""
        with contextlib.suppress(asyncio.CancelledError):
            await super().start()

    def data_received(self, data: bytes) -> None:
        if data:
            self.share.bytes_in += len(data)
            self._received += data
            self._feed()
        else:  # aiohttp asks to continue with its buffered data
            super().data_received(data)

    def _feed(self) -> None:
        """Passes received data to aiohttp, as far as possible now."""
        if self._is_websocket:
            self._feed_frames()
            return
        try:
            self._feed_body()
            if self._received and self._body.is_complete and not self._is_answering:
                self._begin_request()
        except BadRequest as refusal:
            REFUSALS["protocol"] += 1
            if self.transport is not None:
                self.transport.write(refusal.answer)
            self.force_close()
        self.share.memory.unparsed.update(self.share, len(self._received))
        self.share.pause_reading(self._is_busy and len(self._received) > MAX_READ_AHEAD_BYTES)
        if self._has_ended and not self._is_busy:
            self.close()

    def _feed_frames(self) -> None:
        """aiohttp pauses and resumes the transport, too, when its messages wait."""
        while self._received and not self._turn.is_queued and self.share.has_turn():
            super().data_received(self._take(FRAMES_AT_ONCE_BYTES))
        if self._received:
            self._turn.schedule()
        if self.transport is None or self.transport.is_closing():
            return
        if len(self._received) > MAX_READ_AHEAD_BYTES:
            self.transport.pause_reading()
        elif not self._reading_paused:
            self.transport.resume_reading()

    @property
    def _is_busy(self) -> bool:
        return self._is_answering or self._turn.is_queued

    def _begin_request(self) -> None:
        if self._turn.is_queued or not self.share.has_turn():
            self._turn.schedule()
        elif self._feed_head():
            self.share.count_request()
            self.share.charge(TASK_SECONDS)
            self._feed_body()

    def _feed_head(self) -> bool:
        """Returns False if the head is incomplete, or for the fast lane."""
        if self._received[0] in b"\r\n":  # empty lines before a request are ignored
            self._received = self._received.lstrip(b"\r\n")
        end = self._head.end(self._received) if self._received else 0
        if not end:
            if self._head_deadline is None:
                self._head_deadline = asyncio.get_running_loop().call_later(HEAD_SECONDS, self._head_is_late)
            return False
        self._cancel_head_deadline()
        if self._has_answered and self._hands_back(end):
            return False
        head, self.line = rewrite(self._take(end))
        self._head = Head()
        self._body = Body(head)
        self._is_answering = True
        self.is_stream, self._is_spared = False, head.startswith(self._server.spared)
        super().data_received(head)
        return True

    def _hands_back(self, head_bytes: int) -> bool:
        """The fast lane would not learn that the connection ends, or that its client must read first."""
        lane, transport = self._lane, self.transport
        if lane is None or transport is None or transport.is_closing() or self._has_ended or self.writing_paused:
            return False
        if self._close or lane.find(bytes(self._received[:head_bytes]), head_bytes - 4) is None:
            return False
        data, self.transport = bytes(self._received), None
        self._leave(None)
        transport.resume_reading()
        lane.take_back(data)
        return True

    def _feed_body(self) -> None:
        size = self._body.take(self._received)
        if size:
            super().data_received(self._take(size))

    def _take(self, size: int) -> bytes:
        taken = bytes(self._received[:size])
        del self._received[:size]
        return taken

    def eof_received(self) -> bool:  # type: ignore[override]  # asyncio uses the result; aiohttp returns None
        """The client has closed its sending side, but may wait for responses. Then the connection stays open until the
        last one. (This is impossible with asyncio's TLS.)"""
        self._has_ended = True
        self.share.hang_up()
        return self.has_finite_request and self.ssl_context is None

    @property
    def has_finite_request(self) -> bool:
        if self._is_websocket or self.transport is None or self.transport.is_closing():  # TLS may close for seconds
            return False
        return self._turn.is_queued or (self._is_answering and not self.is_stream)

    @property
    def must_end(self) -> bool:
        return self._server.is_stopping and not (self._is_spared or self._is_websocket)  # it has its own Close

    def force_close(self) -> None:
        if self._received:  # after `_hands_back`, the share's bytes are no longer ours
            self._received.clear()
            self.share.memory.unparsed.update(self.share, 0)
        super().force_close()

    def connection_lost(self, exc: BaseException | None) -> None:
        self._leave(exc)
        self.share.disconnect()

    def _leave(self, exc: BaseException | None) -> None:
        self._cancel_head_deadline()
        self._turn.close()
        super().connection_lost(exc)
        while self._messages:  # aiohttp keeps the requests that it has not begun, and they refer to the connection
            if error := getattr(self._messages.pop()[0], "exc", None):
                without_frames(error)

    def stream_begins(self) -> None:
        """From now on, a client that closes its sending side counts as disconnected, because a stream has no end."""
        self.is_stream = True
        if self._has_ended:
            asyncio.get_running_loop().call_soon(self._close_stream)  # after the data that is there already

    def websocket_begins(self) -> None:
        """From now on, aiohttp gets all bytes."""
        self._is_websocket = True
        self.stream_begins()
        self.share.memory.unparsed.update(self.share, 0)
        self._feed_frames()

    def _close_stream(self) -> None:
        if self.is_stream:
            self.force_close()

    async def shutdown(self, timeout: float | None = None) -> None:  # noqa: ASYNC109  # aiohttp's signature
        """Waits only if a response is being sent. aiohttp would also wait for an idle connection."""
        self.close()
        await super().shutdown(timeout)

    def close_after_response(self) -> None:
        self.close()
        if not self._is_answering:
            self.force_close()

    def request_ends(self) -> None:
        """The response is written, and the connection stays open."""
        self._is_answering, self._has_answered = False, True
        self._feed()

    def _head_is_late(self) -> None:
        REFUSALS["stalled"] += 1
        self.force_close()

    def _cancel_head_deadline(self) -> None:
        if self._head_deadline is not None:
            self._head_deadline.cancel()
            self._head_deadline = None

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Answers unparsable requests and internal errors, without details."""
        if status == 500:
            log.error("unhandled exception in a request", exc_info=exc)
            answer = bare_error("500 Internal Server Error")
        else:
            log.debug("unreadable request", exc_info=exc)
            reason = ": missing required Host header" if "Missing 'Host'" in str(exc or message) else ""
            answer = bare_error(f"400 Bad Request{reason}")
        if exc is not None:
            without_frames(exc)
        Exchange(request).write(answer)
        return Sent(keep_alive=False)


class Server(web.Server):
    """Creates a `Connection` for each client."""

    def __init__(
        self, handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]], clients: bool = True
    ) -> None:
        """The handler is cancelled when its client disconnects. With `clients`, the connections count as clients."""
        self.is_for_clients, self.is_stopping = clients, False
        self.spared: tuple[bytes, ...] = ()
        """A connection whose last request begins like this stays open during the stop."""
        super().__init__(handler, handler_cancellation=True)

    def __call__(self, lane: FastLane | None = None) -> web.RequestHandler:
        return Connection(
            self,
            lane,
            loop=asyncio.get_running_loop(),
            keepalive_timeout=IDLE_SECONDS,
            lingering_time=LINGER_SECONDS,
            max_line_size=MAX_PARSED_LINE_BYTES,
            max_field_size=MAX_PARSED_LINE_BYTES,
            max_headers=MAX_HEADERS,
            auto_decompress=False,
            access_log=None,
        )
