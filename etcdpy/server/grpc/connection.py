"""One connection: turns HTTP/2's events into calls and plain requests, and ends them at deadlines and at the stop."""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Any, Final, NamedTuple

from cluster.process.log_limit import HOUR_SECONDS, LogLimit
from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.framing import TRAFFIC
from etcdpy.base.protocol.startup import NO_DELAY_SETTING
from etcdpy.base.protocol.status import DEADLINE_EXCEEDED, UNAVAILABLE, Headers, StatusError
from etcdpy.server.grpc import http2
from etcdpy.server.grpc.call import Call, Method, Route
from etcdpy.server.grpc.head import TIMEOUT, is_grpc, parse_head, parse_timeout
from etcdpy.server.grpc.header_repair import HeaderRepair
from etcdpy.server.grpc.http2 import ENHANCE_YOUR_CALM, NARROW_WINDOW, NO_ERROR, PROTOCOL_ERROR, STREAM_WINDOW, Http2
from etcdpy.server.grpc.inbox import Inbox
from etcdpy.server.grpc.outbox import Flusher, Outbox, Stream
from etcdpy.server.grpc.pings import BANDWIDTH_PROBE, Keepalive, PingPolicy
from etcdpy.server.grpc.plain_stream import PlainStream, Port
from etcdpy.server.grpc.readiness import DelayedPreface, Readiness
from etcdpy.server.http.direct import DirectPath
from etcdpy.server.http.link import Link
from etcdpy.server.process import memory
from etcdpy.server.process.record import MAX_AGENT_LENGTH, REFUSALS
from etcdpy.server.process.scheduler import Share, Turn
from etcdpy.server.process.work import Work

log = logging.getLogger(logger_name(__name__))

PREFACE_SECONDS = 10.0
LINGER_SECONDS: Final = 1.0
"""After the last frame, the client has this time to read it and to disconnect."""
NOTICE_SECONDS = 0.5
"""At a stop, a client that doesn't respond to the PING may begin calls for this time."""
TICK_SECONDS: Final = 0.05
"""Most calls end sooner, and so never need a timer for their deadline."""
READ_BYTES: Final = 8 << 10
"""HTTP/2 gets so much at once. One byte of compressed headers can stand for 4 KiB."""
READ_DATA_BYTES: Final = 64 << 10
"""The same for large DATA frames, which it gets without a copy."""
MAX_READ_AHEAD_BYTES: Final = 64 << 10
"""So much is read before its turn, or from a client that doesn't read itself. That may be a request to cancel."""
CALL_BYTES: Final = 512
"""What an open call counts in the limit for memory."""
MAX_REMEMBERED: Final = 16
MAX_REMEMBERED_BYTES: Final = 4096
MAX_WARNINGS: Final = 256

_TOO_LATE: Final = StatusError(DEADLINE_EXCEEDED, "context deadline exceeded")
_USUAL_TYPE: Final = (b"content-type", b"application/grpc")
_STOP_PING: Final = b"stopping"


class Limits(NamedTuple):
    """`max_streams` is for one connection. The times are in seconds, and 0 switches their rule off."""

    max_message_bytes: int
    max_streams: int
    min_ping_seconds: float
    keepalive_interval: float
    keepalive_timeout: float


class Shared:
    """What all connections of a server have in common."""

    def __init__(self, route: Route, limits: Limits, names_from_certificates: bool, is_ready: bool = True) -> None:
        self.readiness = Readiness(is_ready)
        self.route = route
        self.limits = limits
        self.names_from_certificates = names_from_certificates
        self.flusher = Flusher()
        self.connections: set[Connection] = set()
        self._ticking: dict[Connection, None] = {}
        self._warnings = LogLimit(HOUR_SECONDS, MAX_WARNINGS)

    def tick_later(self, connection: Connection) -> None:
        if not self._ticking:
            asyncio.get_running_loop().call_later(TICK_SECONDS, self._tick)
        self._ticking[connection] = None

    def _tick(self) -> None:
        ticking, self._ticking = self._ticking, {}
        for connection in ticking:
            connection.tick()

    def warn(self, message: str, address: str, reason: str, level: int = logging.WARNING) -> None:
        """Logs each message once an hour for a client's address."""
        if self._warnings.passes((message, address)):
            log.log(level, message, extra={"fields": {"remote": address, "reason": reason[:200]}})


class Connection:
    """Has the methods of `asyncio.Protocol`, but does not inherit from it: that would make the compiled class
    slower."""

    def __init__(self, shared: Shared, port: Port, transport: asyncio.Transport) -> None:
        limits = shared.limits
        self._shared = shared
        self._port = port
        self.transport, self.link = transport, Link(transport)
        self._http2 = Http2(limits.max_streams)
        self._repair = HeaderRepair()
        self._share = Share()
        self._share.connect(transport, self._close_for_memory)
        self._path = None if port.direct is None else DirectPath(port.direct, self._share)
        self._input = Turn(self._share, self._read_input)
        self._outbox = Outbox(self._share, self._http2, self.link, shared.flusher, self._flushed)
        if port.has_grpc and not shared.readiness.is_ready:
            self._outbox.preface = DelayedPreface(shared.readiness, self._outbox.flush_soon, self._disown_from)
        self._inbox = Inbox(self._outbox, limits.max_message_bytes)
        self._pings = PingPolicy(limits.min_ping_seconds)
        self._keepalive = Keepalive(limits.keepalive_interval, limits.keepalive_timeout, self._ping, self.abort)
        self._calls: dict[int, Call] = {}
        self._plain: dict[int, PlainStream] = {}
        self._limits_pings = port.has_grpc and not self._share.has_tls
        self._refused: set[int] = set()
        self._methods: dict[Headers, Method] = {}
        self._last_headers: Headers = ()  # comparing headers is faster than hashing them
        self._last_method: Method | None = None
        self._unread = b""
        self._young: list[int] = []  # the streams that need the next `tick`
        self._read_ahead = 0
        self._call_bytes = 0
        self._has_narrow_windows = self._had_plain = self._has_disowned = False
        self._needs_flush = True
        self._has_ended = self._is_stopping = False
        self._on_their_way: Work | None = None  # stands for the calls that were sent before our GOAWAY arrived
        self._timer = asyncio.get_running_loop().call_later(PREFACE_SECONDS, self.abort)
        shared.connections.add(self)

    # What the event loop calls.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The constructor has done it."""

    def data_received(self, data: bytes) -> None:
        if self._has_ended:
            return
        self._keepalive.heard_at = time.monotonic()
        self._share.bytes_in += len(data)
        if not self._outbox.is_writable:
            self._read_ahead += len(data)
        self._unread = self._unread + data if self._unread else data
        self._input.run()
        if self._input.is_queued:
            self._limit_reading()

    def pause_writing(self) -> None:
        self._outbox.is_writable = False

    def resume_writing(self) -> None:
        self._outbox.is_writable = True
        self._read_ahead = 0
        self._outbox.flush_soon()
        self._limit_reading()

    def eof_received(self) -> bool:
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._shared.connections.discard(self)
        self._end()
        self._timer.cancel()
        self._input.close()
        self._share.disconnect()
        self._outbox.flushed = self._outbox.preface = None

    # The work of one turn.

    def _read_input(self) -> bool:
        """Returns whether some is left. It never stops between the events of one slice of input, so only one connection
        has them in memory."""
        data, at = self._unread, 0
        while at < len(data) and not self._has_ended and (not at or self._share.has_turn()):
            end = self._repair.skip_data(data, at, at + READ_DATA_BYTES) if len(data) - at > READ_BYTES else at
            if end > at:
                self._http2.receive(memoryview(data)[at:end])
            else:
                end = at + READ_BYTES
                self._http2.receive(self._repair.repair(data[at:end]))
            at = end
            self._needs_flush = self._needs_flush or at < len(data)
            self._deliver_events()
        self._shared.tick_later(self)
        self._unread = b"" if self._has_ended else data[at:]
        if self._needs_flush:
            self._needs_flush = False
            self._outbox.flush_soon()
        self._limit_reading()
        self._limit_memory()
        return bool(self._unread)

    def _flushed(self) -> None:
        self._deliver_events()
        self._limit_memory()

    def _limit_reading(self) -> None:
        self.link.pause_reading(max(len(self._unread), self._read_ahead) > MAX_READ_AHEAD_BYTES)

    def _limit_memory(self) -> None:
        outbox = self._outbox
        held_bytes = self._inbox.held_bytes + outbox.queued_bytes + outbox.backlog_bytes + self._call_bytes
        if not outbox.is_writable and not self._has_ended:
            held_bytes += self.transport.get_write_buffer_size()
        if (held_bytes > memory.FREE_QUEUED_BYTES or self._share.held_bytes) and not self._has_ended:
            self._share.memory.queued.update(self._share, max(0, held_bytes - memory.FREE_QUEUED_BYTES))
        if self._share.held_bytes or self._has_narrow_windows:
            self._limit_windows()

    def _limit_windows(self) -> None:
        """Windows shrink only to save thousands of gRPC calls that wait for memory: their clients would not retry."""
        if self._has_narrow_windows:
            is_narrow = self._inbox.held_bytes > 16 * NARROW_WINDOW
        else:
            is_narrow = bool(self._calls) and self._uploads_fill(0.875 if self._plain else 0.5)
        if is_narrow != self._has_narrow_windows:
            self._has_narrow_windows = is_narrow
            self._http2.set_windows(NARROW_WINDOW if is_narrow else STREAM_WINDOW)
            self._outbox.flush_soon()

    def _uploads_fill(self, part: float) -> bool:
        has_uploads = self._inbox.held_bytes > memory.FREE_QUEUED_BYTES
        return has_uploads and self._share.memory.queued.total > part * memory.QUEUED_BYTES

    # HTTP/2's events.

    def _deliver_events(self) -> None:
        while self._http2.events and not self._has_ended:
            event: Any = self._http2.events.pop()
            kind: Any = type(event)
            if kind is http2.DataReceived:
                self.body_received(event.stream_id, event.data, event.end_stream)
            elif kind is http2.RequestReceived and not self._has_disowned:
                self._http2.last_stream = stream = event.stream_id
                self.request_received(stream, event.headers)
                if event.end_stream:
                    self.body_received(stream, b"", True)
            elif kind is http2.StreamClosed:
                self.stream_closed(event.stream_id, event.error_code)
            else:
                self._deliver_other(event, kind)

    def _deliver_other(self, event: Any, kind: object) -> None:
        if kind is http2.PingReceived:
            self.ping_received(event.opaque_data)
        elif kind is http2.WindowUpdated:
            self._outbox.window_opened(event.stream_id)
            self._needs_flush = self._needs_flush or self._outbox.is_waiting
        elif kind is http2.PingAcknowledged and event.opaque_data == _STOP_PING and self._is_stopping:
            self._refuse_new_calls()
        elif kind is http2.TrailersReceived:
            self.body_received(event.stream_id, b"", True)
        elif kind is http2.SettingsReceived:  # they may change the windows of all streams
            self._timer.cancel()
            self._needs_flush = True
            self._outbox.unblock_all()
            if NO_DELAY_SETTING in event.settings:
                self._outbox.release_preface()
        elif kind is http2.SettingsAcknowledged and self._outbox.preface is not None:
            self._outbox.preface.acknowledged()
        elif kind is http2.ConnectionClosed:
            self.connection_ended(event.error_code, event.debug_data.decode("ascii", "replace"))

    def request_received(self, stream: int, headers: Headers) -> None:
        self._share.count_request()
        if self._outbox.preface is not None and not self._shared.readiness.is_ready:
            self._outbox.preface.request_received()
        if not self._port.has_grpc or not (_USUAL_TYPE in headers or is_grpc(headers)):
            self._begin_plain(stream, headers)
            return
        timeout, head_bytes = -1.0, 0
        try:
            for index in range(len(headers) - 1, 2, -1):
                if headers[index][0] == TIMEOUT:
                    timeout = parse_timeout(headers[index][1])
                    headers = headers[:index] + headers[index + 1 :]
                    break
            method = self._last_method if headers == self._last_headers else self._methods.get(headers)
            if method is None:  # it may keep a header, such as a token
                head_bytes = sum([len(name) + len(value) + 32 for name, value in headers])
                method = self._route(headers, head_bytes)
            else:
                self._last_headers, self._last_method = headers, method
        except StatusError as error:
            self._refused.add(stream)
            Stream(self._outbox, stream).finish(error)
            return
        deadline = 0.0 if timeout < 0 else self._keepalive.heard_at + timeout
        call = self._calls[stream] = Call(self._outbox, stream, method, deadline, CALL_BYTES + head_bytes)
        self._call_bytes += call.held_bytes
        call.work.name(method.name)
        if 0 <= timeout < TICK_SECONDS:
            _start_timer(call)
        elif deadline:
            self._young.append(stream)
        if method.serve is None:
            self._inbox.open(call)

    def _begin_plain(self, stream: int, given: Headers) -> None:
        """Browsers and proxies don't know gRPC's rule for PINGs."""
        if self._uploads_fill(0.5) and float(dict(given).get(b"content-length", b"0")) > NARROW_WINDOW:
            REFUSALS["memory"] += 1
            self._http2.reset(stream, http2.REFUSED_STREAM)  # clients retry it
            return
        headers = self._repair.restore(given)
        plain = PlainStream(self._port, self._outbox, self._inbox, stream, headers)
        self._plain[stream] = plain
        self._young.append(stream)
        self._limits_pings, self._had_plain = False, True
        plain.route(self._path if headers == given else None)
        self._call_bytes += plain.held_bytes

    def _route(self, headers: Headers, head_bytes: int) -> Method:
        """Clients repeat their headers, except the timeout. Raises StatusError."""
        common_name = self._share.common_name if self._shared.names_from_certificates else None
        head = parse_head(self._repair.restore(headers), self._port.app.guard, self._share.address, common_name)
        if self._repair.invalid_authority:
            value = self._repair.invalid_authority.decode("ascii", "replace")
            self._shared.warn("invalid :authority of a gRPC client ignored", self._share.address, value, logging.INFO)
        method = Method(self._shared.route(head), head)
        self._share.agent = head.metadata.get(b"user-agent", b"")[:MAX_AGENT_LENGTH].decode("utf-8", "surrogateescape")
        if not self._methods:
            self._outbox.shorten_kernel_queue()
        if head_bytes <= MAX_REMEMBERED_BYTES:
            if len(self._methods) >= MAX_REMEMBERED:
                self._methods.clear()
            self._methods[headers] = method
        return method

    def body_received(self, stream: int, data: bytes, is_last: bool) -> None:
        call = self._calls.get(stream)
        if call is not None:
            TRAFFIC.received_bytes += len(data)
            self._inbox.receive(call, data, is_last)
        elif stream in self._plain:
            plain = self._plain[stream]
            is_upload = plain.is_open and plain.received_bytes + len(data) > NARROW_WINDOW
            if is_upload and plain.may_be_retried and self._uploads_fill(0.75):
                REFUSALS["memory"] += 1
                plain.reset(http2.REFUSED_STREAM)
            plain.receive(data, is_last)
        else:
            self._http2.acknowledge(stream, len(data))

    def stream_closed(self, stream: int, error_code: int) -> None:
        call = self._calls.pop(stream, None)
        if call is not None:
            self._call_bytes -= call.held_bytes
            self._inbox.forget(stream)
            call.close()
        elif stream in self._plain:
            plain = self._plain.pop(stream)
            self._call_bytes -= plain.held_bytes
            plain.close()
        elif stream in self._refused:
            self._refused.remove(stream)
            self._outbox.forget(stream)
        elif error_code == PROTOCOL_ERROR:
            reason = "a header is missing or invalid in HTTP/2, for example a name with a capital letter"
            self._shared.warn("HTTP/2 request refused", self._share.address, reason)

    def ping_received(self, payload: bytes) -> None:
        """The response to a bandwidth probe waits for the next output, or for `tick`. That saves a write for each call,
        and the client sends no other probe meanwhile."""
        has_responded, self._outbox.has_responded = self._outbox.has_responded, False
        self._needs_flush = self._needs_flush or not has_responded or payload != BANDWIDTH_PROBE
        if self._limits_pings and not self._pings.allows(payload, self._keepalive.heard_at, has_responded):
            self._http2.fail(ENHANCE_YOUR_CALM, "too_many_pings")

    def connection_ended(self, error_code: int, reason: str) -> None:
        """The socket stays open for a moment: closing it with unread input would discard the last output, too."""
        if error_code != NO_ERROR:
            REFUSALS["protocol"] += 1
            self._shared.warn("gRPC connection closed", self._share.address, reason or f"HTTP/2 error {error_code}")
        self._end()
        self._outbox.flush_soon()
        self._timer.cancel()
        if not self._is_stopping:  # the stop has its own, longer time
            self._timer = asyncio.get_running_loop().call_later(LINGER_SECONDS, self.abort)

    # Timers.

    def tick(self) -> None:
        """Comes soon after any input. Starts the timers of the calls that are still open, and sends what may wait."""
        if self._has_ended:
            return
        self._outbox.flush_soon()
        young, self._young = self._young, []
        for stream in young:
            if stream in self._plain:
                self._plain[stream].tick()
            elif stream in self._calls:
                _start_timer(self._calls[stream])

    def _ping(self, payload: bytes = b"\0\0\0\0\0\0\0\0") -> None:
        self._http2.ping(payload)
        self._outbox.flush_soon()

    # The end. The first five methods are `etcdpy.server.http.stopping.Stoppable`.

    def open_calls(self) -> list[Work]:
        calls = [one.work for one in self._plain.values()] + [one.work for one in self._calls.values()]
        return calls if self._on_their_way is None else [*calls, self._on_their_way]

    def announce_stop(self) -> None:
        """Sends GOAWAY. Calls that the client has begun before it knows this are served: they arrive before the
        response to the PING."""
        self._is_stopping = True
        self._timer.cancel()
        if self._has_ended:
            return
        loop, self._on_their_way = asyncio.get_running_loop(), Work(self._share)
        self._http2.go_away(is_final=False)
        self._outbox.release_preface()
        self._outbox.flush_soon()
        loop.call_soon(self._ping, _STOP_PING)  # the library would send a PING first
        loop.call_later(NOTICE_SECONDS, self._refuse_new_calls)

    def stop_serving(self) -> None:
        self._refuse_new_calls()
        self._cancel_calls(only_endless=False)

    def is_finished(self) -> bool:
        return self._has_ended and (self.transport.is_closing() or not self.transport.get_write_buffer_size())

    def close(self) -> None:
        self.abort()

    def _refuse_new_calls(self) -> None:
        """The connection ends with its last call. Clients open their endless streams again at another server."""
        if self._on_their_way is not None:
            self._on_their_way = None
            self._http2.go_away(is_final=True)
            self._outbox.flush_soon()
            self._cancel_calls(only_endless=True)

    def _disown_from(self, stream: int) -> bool:
        """Declares this call and all later ones unprocessed, unless one may have had an effect. No gRPC call has one
        before the server is ready."""
        if self._shared.readiness.is_ready or self._had_plain:
            return False
        later = [one for one in self._calls.values() if one.id >= stream]
        if any(one.has_responded for one in later):
            return False
        self._has_disowned = True
        self._http2.disown_after(max(0, stream - 2))
        for call in later:
            call.abandon()
        self._outbox.flush_soon()
        return True

    def _cancel_calls(self, only_endless: bool) -> None:
        """With `only_endless`, renewals go on: their client may know no other member."""
        for call in list(self._calls.values()):
            if not only_endless or (call.work.is_endless and not call.work.renews_leases):
                call.cancel(StatusError(UNAVAILABLE, "the server is stopping"))
        for plain in list(self._plain.values()):
            if not only_endless or (plain.work.is_endless and not plain.work.renews_leases):
                plain.abort()

    def _close_for_memory(self) -> None:
        reason = f"its calls, incomplete requests and unread responses need over {self._share.held_bytes} bytes"
        self._shared.warn("gRPC connection closed for lack of memory", self._share.address, reason)
        self.abort()

    def abort(self) -> None:
        self.link.abort()
        self._end()

    def _end(self) -> None:
        self._has_ended = True
        self._unread, self._on_their_way = b"", None
        self._keepalive.stop()
        self._outbox.release_preface()
        self._share.memory.queued.update(self._share, 0)
        for stream in [*self._calls, *reversed(self._plain)]:
            self.stream_closed(stream, NO_ERROR)


def _start_timer(call: Call) -> None:
    call.timer = asyncio.get_running_loop().call_later(call.deadline - time.monotonic(), call.cancel, _TOO_LATE)
