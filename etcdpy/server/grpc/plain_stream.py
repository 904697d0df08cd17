"""The stream of a plain request, which is one that is not gRPC. It shares the flow control and the limits of calls."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import lru_cache
from time import monotonic
from typing import Final

from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.status import Headers, StatusError
from etcdpy.server.grpc.inbox import Inbox
from etcdpy.server.grpc.outbox import PIECE_BYTES, SMALL_BYTES, Outbox, Stream
from etcdpy.server.http.app import App
from etcdpy.server.http.direct import MEANINGFUL, Answer, DirectPath, DirectRoutes
from etcdpy.server.http.responses import Response, text_response
from etcdpy.server.http.stalls import StreamStallTimer
from etcdpy.server.http.stream import LargeResponse, LongPoll, pieces_of
from etcdpy.server.http.wire import Framing, content_headers
from etcdpy.server.login.credentials import NO_CREDENTIALS
from etcdpy.server.process.scheduler import SMALL
from etcdpy.server.process.work import one_step

log = logging.getLogger(logger_name(__name__))

LINGER_SECONDS = 0.5
_OPEN_BYTES: Final = 4 << 10
"""What a request counts in the limit for memory, without its headers. It may have a task."""
_CANCEL: Final = 8
_LINE_STARTS: Final = {b":authority": b"\r\nhost:"} | {name: b"\r\n%b:" % name for name in MEANINGFUL}


class Port:
    """What a port serves. Without `has_grpc`, all requests are plain ones. `in_task` serves those for `app`."""

    def __init__(self, app: App, direct: DirectRoutes | None, in_task: Callable[..., object], has_grpc: bool) -> None:
        self.app, self.direct, self.in_task, self.has_grpc = app, direct, in_task, has_grpc
        self.framing = Framing(version=0, cors=app.cors_without_origin)  # as in HTTP/1.0, a body has no chunks
        self.max_simple_bytes = 0 if direct is None else direct.max_body_bytes
        self.senders: dict[int, dict[PlainStream, None]] = {}  # by the id of their data; it counts for the first


class PlainStream(Stream):
    """The response is `reply`, or `begin`, any number of `write`, and `finish`. `on_change` is called when more of the
    body has come, or when the stream can send again. `on_cancel` is called if it ends without `finish`."""

    def __init__(self, port: Port, outbox: Outbox, inbox: Inbox, id: int, headers: Headers) -> None:
        super().__init__(outbox, id)
        self.port, self.framing = port, port.framing
        self.headers = headers
        self.held_bytes = _OPEN_BYTES
        self.on_change: Callable[[], object] = bool
        self.on_cancel: Callable[[], object] = bool
        self.received_bytes, self.may_be_retried = 0, True  # it has had no effect, and waits
        self._inbox = inbox
        self._body = bytearray()
        self._queued_bytes = 0
        self._has_ended = False  # END_STREAM is in the queue
        self._linger: asyncio.TimerHandle | None = None
        self._answer: Answer | None = None  # of a simple request
        self._credentials = NO_CREDENTIALS
        self._poll: LongPoll | None = None
        self._stall: StreamStallTimer | None = None
        self._shared = b""

    # The request

    def route(self, path: DirectPath | None) -> None:
        """A simple request waits for its body. All others get a task."""
        method = target = b""
        lines: list[bytes] = []
        for name, value in self.headers:
            self.held_bytes += len(name) + len(value) + 32
            if name in _LINE_STARTS:
                lines.append(_LINE_STARTS[name] + value)
            elif name == b":path":
                target = value
            elif name == b":method":
                method = value
        if path is not None:
            self._answer = path.find(b"%b %b HTTP/1.1" % (method, target), b"".join(lines))
            self._credentials = path.credentials
        if self._answer is None:
            self._serve_in_turn()

    def tick(self) -> None:
        """A body that is slow, or turns out to be large, needs the limits of a task."""
        if self._answer is not None and (not self.has_all_requests or self.received_bytes > self.port.max_simple_bytes):
            self._answer = None
            self._serve_in_turn()

    def _serve_in_turn(self) -> None:
        if self.work.share.has_turn():
            self._serve()
        else:
            self.work.start(one_step(self._serve), bool, SMALL)

    def _serve(self) -> None:
        self.may_be_retried = False
        try:
            if self.is_open and self._answer is None:
                self.port.in_task(self)
            elif self.is_open and self._answer is not None:
                self._answer(self.take_body(), self._credentials, self.work, self.reply)
        except Exception as error:
            self.fail(error)

    def receive(self, data: bytes, is_last: bool) -> None:
        """The client can send one window until `take_body`."""
        self.has_all_requests = is_last
        if not self.is_open:
            self._outbox.http2.acknowledge(self.id, len(data))
            self._outbox.flush_soon()
            return
        self._body += data
        self.received_bytes += len(data)
        self._inbox.held_bytes += len(data)
        size, work = self.received_bytes, self.work
        if self._answer is None:
            self.on_change()
        elif size > self.port.max_simple_bytes:
            self.tick()
        elif is_last and (not size or work.reserve(work.share.memory.for_request(size), size, self._serve_in_turn)):
            self._serve_in_turn()

    def expect_body(self, size: int) -> None:
        """The request has the memory for so many bytes."""
        if not self.has_all_requests:
            self._outbox.http2.widen_window(self.id, size)
            self._outbox.flush_soon()

    def send_continue(self) -> None:
        self._outbox.http2.send_continue(self.id)
        self._outbox.flush_soon()

    def take_body(self) -> bytes:
        """What has come since the last call."""
        if not self._body:
            return b""
        data, self._body = bytes(self._body), bytearray()
        self._inbox.held_bytes -= len(data)
        self._outbox.http2.acknowledge(self.id, len(data))
        self._outbox.flush_soon()
        return data

    # The response

    def reply(self, answer: object) -> None:
        if isinstance(answer, Response):
            lines = answer.headers + content_headers(answer, self.framing.head_only)
            self.begin(answer.status, lines, bool(answer.body))
            self._write_last(answer.body)
        elif isinstance(answer, LargeResponse):
            self.begin(200, answer.headers, True)
            self.send_pieces(answer.chunks(self.framing), 0)
            self.finish()
        elif isinstance(answer, LongPoll) and self.is_open:
            self.begin(200, answer.headers, True)
            self._poll = answer
            self.work.make_endless()
            answer.wait(self.framing, self._write_last)
        elif isinstance(answer, LongPoll):
            answer.close()

    def fail(self, error: BaseException) -> None:
        is_bug = not isinstance(error, (ConnectionError, asyncio.CancelledError))
        if is_bug:
            log.error("unhandled exception in a request", exc_info=error)
        if is_bug and not self._has_headers:
            self.reply(text_response("500 Internal Server Error", status=500))
        self.abort()

    def begin(self, status: int, lines: str, has_body: bool) -> None:
        if self.is_open:
            self._has_headers, self._has_ended = True, self.framing.head_only or not has_body
            head = f":status: {status}\r\n{self.framing.cors}{lines}Date: {self.port.app.date()}"
            self._outbox.http2.send_headers(self.id, _fields(head), self._has_ended)
            self._outbox.flush_soon()

    def write(self, data: bytes) -> None:
        if not data or not self.is_open or self._has_ended:
            return
        fits = len(data) <= SMALL_BYTES or (self.has_room and len(data) <= min(self._room(), PIECE_BYTES))
        if self._backlog is not None or not fits:
            self.send_pieces(pieces_of(data, PIECE_BYTES // 4), len(data) if self._shared else 0)
            if not self._shared:
                self._share(data)
        else:
            self._queue(data)
            self._outbox.flush_soon()

    def _write_last(self, data: bytes, is_complete: bool = True) -> None:
        """Like `write` and `finish`, but a small body needs only one frame."""
        if self.is_open and not self._has_ended and self._backlog is None and len(data) <= SMALL_BYTES:
            self._has_ended = True
            self._outbox.http2.send_data(self.id, data, True)
            self._outbox.queued_bytes += len(data)
        else:
            self.write(data)
        self.finish()

    def _share(self, data: bytes) -> None:
        """One event may wait in thousands of streams, and counts once."""
        self._shared, senders = data, self.port.senders.setdefault(id(data), {})
        self._outbox.backlog_bytes += 0 if senders else len(data)
        senders[self] = None

    def _wait(self) -> None:
        super()._wait()
        if self._stall is None:
            self._stall = StreamStallTimer(
                self._outbox.link, self.abort, self.work, self._progress, self._earning_bytes
            )

    def _earning_bytes(self) -> int:
        """A client that pauses one stream has the time that it has earned on that stream. While the stream's window has
        room, the client has paused the whole connection."""
        http2 = self._outbox.http2
        if http2.window(self.id) > 0:
            return self.work.share.bytes_out
        return self._queued_bytes - http2.queued_bytes(self.id)

    def _progress(self) -> float:
        """While its window has room, a stream only waits for the others, or for the member."""
        outbox, has_room = self._outbox, self._outbox.http2.window(self.id) > 0
        if has_room and outbox.is_writable and outbox.http2.window() > 0:
            return monotonic()
        return float(self._queued_bytes - outbox.http2.queued_bytes(self.id) + has_room * outbox.written_bytes)

    def _stop_waiting(self) -> None:
        if self._stall is not None:
            self._stall.cancel()
        data, self._shared, self._stall = self._shared, b"", None
        if data:
            senders = self.port.senders.pop(id(data))
            next(iter(senders))._outbox.backlog_bytes -= len(data)
            del senders[self]
            if senders:
                next(iter(senders))._outbox.backlog_bytes += len(data)
                self.port.senders[id(data)] = senders
        self.on_change()

    def abort(self) -> None:
        """Tells the client that the response is incomplete."""
        if self.is_open or self._backlog is not None:
            self.reset(_CANCEL)

    def drained(self) -> None:
        self.work.wait_for_client(None)
        self._stop_waiting()

    def cancelled(self) -> None:
        self.on_cancel()

    def close(self) -> None:
        """The callbacks are dropped, because they refer back to the stream."""
        super().close()
        if self._linger is not None:
            self._linger.cancel()
        if self._poll is not None:
            self._poll.close()
        self.take_body()
        self._stop_waiting()
        self.on_change, self.on_cancel, self._poll = bool, bool, None

    def _queue(self, data: bytes) -> None:
        self._queued_bytes += len(data)
        self._outbox.queue(self.id, data)

    def _end(self, error: StatusError | None) -> None:
        """A plain response has no trailers. curl loses it if a reset follows at once, while it still sends."""
        if not self._has_ended:
            self._has_ended = True
            self._outbox.http2.send_data(self.id, b"", True)
        self.work.end()
        self.take_body()
        self._outbox.flush_soon()
        if not self.has_all_requests:
            self._linger = asyncio.get_running_loop().call_later(LINGER_SECONDS, self._outbox.stop_requests, self.id)


@lru_cache(maxsize=16)
def _fields(head: str) -> Headers:
    return tuple(map(_field, head.split("\r\n")))


@lru_cache(maxsize=64)
def _field(line: str) -> tuple[bytes, bytes]:
    name, _, value = line.encode("utf-8", "surrogateescape").partition(b": ")
    return name.lower(), value.strip()
