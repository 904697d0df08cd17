"""The client's side of one gRPC connection, without I/O: calls and bytes in, messages and bytes out.

This is the only module of the client that imports `ngh2` (docs/decisions/0010-http2-from-ngh2.md)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from math import ceil, inf
from typing import Any, Final
from urllib.parse import unquote

import ngh2

from etcdpy import __version__
from etcdpy.base.protocol.framing import PREFIX_BYTES, MessageReader, is_one_message, prefix
from etcdpy.base.protocol.startup import NO_DELAY_SETTING, OWN_AGENT
from etcdpy.base.protocol.status import INTERNAL, Headers, StatusError
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import Call, Messages, Reply, now
from etcdpy.client.http import NEEDS_TLS, TLS_RECORDS, ConnectionFailed, ConnectionLost, WrongScheme

SILENCE_SECONDS: Final = 6.0
"""Then a PING asks whether the member lives: a paused one still answers TCP's keep-alives. etcd hangs up on PINGs that
are less than 5 s apart, or that come without an open stream."""
PING_SECONDS: Final = 3.0
_COMMON_HEADERS: Final = (
    (b"content-type", b"application/grpc"),
    (b"te", b"trailers"),
    (b"user-agent", f"{OWN_AGENT}{__version__}".encode()),
)

STREAM_WINDOW: Final = 256 << 10
CONNECTION_WINDOW: Final = (1 << 31) - 1
"""So large that watches which nobody reads stop only their own streams."""

_BY_HTTP_STATUS: Final = {b"400": 13, b"401": 16, b"403": 7, b"404": 12, b"429": 14, b"502": 14, b"503": 14, b"504": 14}
"""gRPC's status for the response of a proxy."""
_CONFIGURATION: Final = ngh2.Configuration(auto_window_update=False)


class Stream:
    """The state of one call. It ends with either `status` or `failure`. `wake` is called after each change."""

    __slots__ = (
        "failure",
        "has_head",
        "id",
        "is_sending",
        "is_unary",
        "messages",
        "reader",
        "room",
        "status",
        "unread",
        "wake",
    )

    def __init__(self, number: int, is_unary: bool, room: int = 0, is_sending: bool = False) -> None:
        self.is_sending = is_sending
        self.id = number
        self.room = room
        """The bytes that may still arrive."""
        self.is_unary = is_unary
        self.has_head = False
        self.messages: deque[bytes] = deque()
        self.reader: MessageReader | None = None
        self.unread = 0
        """The bytes for which the member has got no new window."""
        self.status: tuple[int, str] | None = None
        self.failure: ConnectionFailed | None = None
        self.wake: Callable[[], None] | None = None

    @property
    def is_ready(self) -> bool:
        """Whether the caller can stop waiting."""
        return self.status is not None or self.failure is not None or (not self.is_unary and bool(self.messages))


class Http2:
    """Calls may start after the member's SETTINGS have arrived. So no write is sent to a member that is paused at that
    time, or that refuses our certificate."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._engine = ngh2.Connection(ngh2.Role.CLIENT, _CONFIGURATION)
        self._engine.initiate_connection(
            {ngh2.Setting.ENABLE_PUSH: 0, ngh2.Setting.INITIAL_WINDOW_SIZE: STREAM_WINDOW, NO_DELAY_SETTING: 1}
        )
        self._engine.set_local_window_size(CONNECTION_WINDOW)
        self._pseudo_headers = (
            (b":method", b"POST"),
            (b":scheme", b"https" if endpoint.is_tls else b"http"),
            (b":authority", endpoint.name.encode("ascii", "ignore")),
        )
        self._last_kind: object = None
        self._last_headers: Headers = ()
        self.streams: dict[int, Stream] = {}
        self._max_streams = 1 << 31
        self._last_started = self._last_sent = 0
        self._heard_at = now()
        self._pinged_at: float | None = None
        self._may_ping_at = 0.0
        self._awaits_ack = False
        self.is_suspect = False
        """Nothing has arrived during a whole call. It takes no new calls until something does."""
        self.reads = 0
        """How often data has arrived."""
        self.has_settings = False
        self.is_retired = False
        """It takes no new calls."""
        self.failure: ConnectionFailed | None = None

    @property
    def has_room(self) -> bool:
        return not self.is_retired and not self.is_suspect and len(self.streams) < self._max_streams

    # Calls

    def start(self, call: Call, seconds: float) -> Stream:
        """`seconds` are left of the call's time. Raises ConnectionFailed."""
        centiseconds = None if call.streams_responses or seconds > 1e7 else ceil(seconds * 100)
        if (kind := (call.path, call.metadata, centiseconds)) != self._last_kind:
            headers = (b":path", call.path.encode()), *_COMMON_HEADERS, *call.metadata, *_timeout_header(centiseconds)
            self._last_kind, self._last_headers = kind, self._pseudo_headers + headers
        data = prefix(len(call.message)) + call.message
        try:
            self._last_started = number = self._engine.send_request(self._last_headers)
            self._engine.send_data(number, data, end_stream=not call.streams_requests)
        except ngh2.NGH2Error as error:
            self.is_retired = True
            raise ConnectionLost(f"the connection takes no more calls: {error}", sent=False) from None
        if not self.streams:
            self._heard_at, self._pinged_at = now(), None
        self.streams[number] = stream = Stream(
            number, not call.streams_responses, call.most_bytes, call.streams_requests
        )
        return stream

    def send(self, stream: Stream, message: bytes) -> None:
        with suppress(ngh2.NGH2Error):  # the stream has ended, and `take` tells why
            self._engine.send_data(stream.id, prefix(len(message)) + message)

    def reply(self, stream: Stream, rest: Messages | None) -> Reply:
        """The result of a `Call` whose stream is ready. `rest` gives its further messages. Raises ConnectionFailed."""
        if rest is not None and stream.messages:
            return Reply(0, "", self.take(stream), rest)
        if stream.status is None:
            assert stream.failure is not None
            raise stream.failure
        if stream.status[0]:
            return Reply(*stream.status)
        return Reply(0, "", stream.messages[0]) if stream.messages else Reply(INTERNAL, "a response without a message")

    def take(self, stream: Stream) -> bytes:
        """The result of a `Receive` whose stream is ready. Raises ConnectionFailed."""
        if stream.messages:
            message = stream.messages.popleft()
            if not stream.messages:
                self._acknowledge(stream)
            return message
        if stream.status is None:
            assert stream.failure is not None
            raise stream.failure
        if stream.status[0]:
            raise ConnectionLost(stream.status[1], sent=True)
        return b""

    def cancel(self, stream: Stream) -> None:
        """A stream needs this at its end, if it is still among `streams` or has `unread` bytes."""
        self._acknowledge(stream)
        if self.streams.pop(stream.id, None) is not None:
            self._end(stream, ConnectionLost("closed by the caller", sent=True))
            with suppress(ngh2.NGH2Error):
                self._engine.reset_stream(stream.id)

    def _acknowledge(self, stream: Stream) -> None:
        if stream.unread:
            size, stream.unread = stream.unread, 0
            try:
                self._engine.acknowledge_received_data(size, stream.id)
            except ngh2.NGH2Error:  # the library's state is ahead of its events: the connection has ended
                return

    def _end(self, stream: Stream, failure: ConnectionFailed) -> None:
        if stream.status is None and stream.failure is None:
            stream.failure = failure
            if stream.wake is not None:
                stream.wake()

    # The connection

    @property
    def has_output(self) -> bool:
        return self.failure is None and self._engine.want_write

    def take_output(self) -> bytes:
        """From here on, all calls so far count as sent."""
        if self.failure is not None:
            return b""
        self._last_sent = self._last_started
        try:
            data = self._engine.data_to_send()
        except ngh2.NGH2Error as error:
            self._fail_protocol(error)
            return b""
        self._handle_events()
        return data

    def receive(self, data: bytes) -> None:
        self._heard_at, self._pinged_at = now(), None
        self.reads += 1
        self.is_suspect = False
        if self.reads == 1 and data.startswith((*TLS_RECORDS, b"HTTP/")):
            needs_tls = data.startswith(TLS_RECORDS) or NEEDS_TLS.search(data)
            no_grpc = ConnectionFailed("the server speaks HTTP/1, and not gRPC", sent=False, refused=True)
            self.fail(WrongScheme(port_has_tls=True) if needs_tls else no_grpc)
        if self.failure is not None:
            return
        try:
            self._engine.receive_data(data)
        except ngh2.NGH2Error as error:
            self._handle_events()
            self._fail_protocol(error)
        else:
            self._handle_events()

    @property
    def probes_at(self) -> float:
        """When to call `probe`, while there are streams."""
        silent_at = self._heard_at + SILENCE_SECONDS
        return silent_at if self._pinged_at is None else max(self._pinged_at, silent_at) + PING_SECONDS

    @property
    def silent_since(self) -> float:
        return inf if self._pinged_at is None else self._pinged_at

    def ping_early(self) -> None:
        """For an overdue call. etcd allows one after each response."""
        if self._pinged_at is None and now() >= self._may_ping_at:
            self._ping()

    def probe(self) -> None:
        """Sends a PING after a silence, and fails without a response. Call it only if there is nothing to read."""
        if not self.streams or now() < self.probes_at:
            return
        if self._pinged_at is not None:
            self.fail(ConnectionFailed("no response to a PING", sent=True, silent=True))
            return
        self._ping()

    def _ping(self) -> None:
        """Only one is on its way. Responses that arrive before its ACK are older, so etcd would count more as abuse."""
        self._pinged_at, self._may_ping_at = now(), now() + SILENCE_SECONDS
        if not self._awaits_ack:
            with suppress(ngh2.NGH2Error):
                self._engine.ping()
                self._awaits_ack = True

    def fail(self, failure: ConnectionFailed) -> None:
        """Ends the connection and all of its calls."""
        if self.failure is not None:
            return
        if not self.has_settings:
            failure.sent = False
        self.failure, self.is_retired = failure, True
        streams, self.streams = self.streams, {}
        for stream in streams.values():
            self._end(stream, ConnectionLost(str(failure), sent=stream.id <= self._last_sent, silent=failure.silent))

    def _fail_protocol(self, reason: object) -> None:
        self.fail(ConnectionFailed(f"the response is not valid HTTP/2: {reason}", sent=True, refused=True))

    # Events of the library

    def _handle_events(self) -> None:
        for event in self._engine.events():
            if handle := _HANDLERS.get(type(event)):
                handle(self, event)

    def _headers_received(self, event: ngh2.ResponseReceived | ngh2.TrailersReceived) -> None:
        stream = self.streams.get(event.stream_id)
        if stream is None or stream.status is not None:
            return
        self._may_ping_at = 0.0
        is_first, stream.has_head = not stream.has_head, True
        headers: Headers = event.headers
        if is_first and headers[0][1] == b"200" and not event.end_stream:  # type: ignore[union-attr]
            return
        stream.status = (0, "") if (b"grpc-status", b"0") in headers else _status_of(dict(headers))
        if stream.wake is not None:
            stream.wake()

    def _data_received(self, event: ngh2.DataReceived) -> None:
        data = event.data
        stream = self.streams.get(event.stream_id)
        if stream is None:
            stream = Stream(event.stream_id, True)  # of a cancelled call: only the connection's window matters
        elif len(data) > stream.room:
            self._end(stream, ConnectionFailed("the response is larger than allowed", sent=True, refused=True))
            self.cancel(stream)
        elif stream.reader is None and is_one_message(data):
            stream.messages.append(data[PREFIX_BYTES:])
        elif stream.status is None:
            self._read_messages(stream, data)
        stream.room -= len(data)
        stream.unread += len(data)
        if stream.is_unary or not stream.messages:
            self._acknowledge(stream)
            if stream.is_sending and stream.messages:
                self._finish(stream)
        elif stream.wake is not None:
            stream.wake()

    def _finish(self, stream: Stream) -> None:
        """Half-closes a stream after its one response. If that comes earlier, etcd's grpc-proxy sends none."""
        stream.status = 0, ""
        self.streams.pop(stream.id, None)
        with suppress(ngh2.NGH2Error):
            self._engine.send_data(stream.id, b"", end_stream=True)
        if stream.wake is not None:
            stream.wake()

    def _read_messages(self, stream: Stream, data: bytes) -> None:
        if stream.reader is None:
            stream.reader = MessageReader(1 << 32, False)
            if stream.is_unary:  # a large response needs no round trips
                with suppress(ngh2.NGH2Error):
                    self._engine.set_local_window_size(64 * STREAM_WINDOW, stream_id=stream.id)
        stream.reader.add(data)
        try:
            while stream.reader.has_message():
                stream.messages.append(stream.reader.take())
        except StatusError as error:
            self._end(stream, ConnectionFailed(f"the response is not gRPC: {error.text}", sent=True, refused=True))

    def _stream_closed(self, event: ngh2.StreamClosed) -> None:
        """The library also reports REFUSED_STREAM for the streams above the last one of a GOAWAY."""
        stream = self.streams.pop(event.stream_id, None)
        if stream is not None and stream.status is None:
            is_refused = event.error_code == ngh2.ErrorCode.REFUSED_STREAM and not stream.has_head
            reason = "the member refused the stream" if is_refused else f"the stream was reset ({event.error_code})"
            self._end(stream, ConnectionLost(reason, sent=not is_refused))

    def _settings_received(self, event: ngh2.SettingsReceived) -> None:
        self.has_settings = True
        self._max_streams = max(event.settings.get(ngh2.Setting.MAX_CONCURRENT_STREAMS, self._max_streams), 1)

    def _ping_acknowledged(self, _: ngh2.PingAcknowledged) -> None:
        self._awaits_ack = False

    def _go_away_received(self, _: ngh2.GoAwayReceived) -> None:
        self.is_retired = True

    def _connection_closed(self, event: ngh2.ConnectionClosed) -> None:
        self._fail_protocol(event.debug_data.decode("ascii", "replace") or f"error {event.error_code}")


_HANDLERS: Final[dict[type, Callable[[Http2, Any], None]]] = {
    ngh2.ResponseReceived: Http2._headers_received,
    ngh2.TrailersReceived: Http2._headers_received,
    ngh2.DataReceived: Http2._data_received,
    ngh2.StreamClosed: Http2._stream_closed,
    ngh2.SettingsReceived: Http2._settings_received,
    ngh2.PingAcknowledged: Http2._ping_acknowledged,
    ngh2.GoAwayReceived: Http2._go_away_received,
    ngh2.ConnectionClosed: Http2._connection_closed,
}


def _timeout_header(centiseconds: int | None) -> Headers:
    """It is rounded up, so most calls have the same one, which HPACK sends as one byte. It has at most 8 digits."""
    if centiseconds is None:
        return ()
    value = b"%dm" % max(10 * centiseconds, 1) if centiseconds < 10**7 else b"%dS" % ceil(centiseconds / 100)
    return ((b"grpc-timeout", value),)


def _status_of(headers: dict[bytes, bytes]) -> tuple[int, str]:
    code = headers.get(b"grpc-status", b"")
    if code.isdigit() and len(code) < 3:
        return int(code), unquote(headers.get(b"grpc-message", b""))
    status = headers.get(b":status", b"200")
    return _BY_HTTP_STATUS.get(status, 2), f"HTTP status {status.decode('latin-1')} without a status of gRPC"
