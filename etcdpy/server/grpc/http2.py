"""The server's side of one HTTP/2 connection, without I/O: bytes in, events and bytes out.

This is the only module that imports `ngh2` (docs/decisions/0010-http2-from-ngh2.md). The library parses frames,
compresses headers, keeps the windows of flow control, and counts the frames of the known floods.

The library's state is ahead of the events that wait here: a stream may be closed before its request is delivered. So
the methods ignore a stream that is gone, and a connection that has failed.
"""

from __future__ import annotations

import struct
from contextlib import suppress
from typing import Any, Final

import ngh2

from etcdpy.base.protocol.status import Headers

NO_ERROR: Final = 0
PROTOCOL_ERROR: Final = 1
REFUSED_STREAM: Final = 7
ENHANCE_YOUR_CALM: Final = 11

MAX_HEADER_BYTES: Final = 64 << 10
MAX_HEADERS: Final = 256
TABLE_BYTES: Final = 4096 + 128
"""For compressed headers: the client's table, and one more byte for each entry that fits in it."""
RESETS: Final = (50_000, 10_000)
"""A burst, and a rate per second. A client resets each call that it cancels, so honest ones send thousands."""

STREAM_WINDOW: Final = 65_535
"""HTTP/2's default."""
NARROW_WINDOW: Final = 1 << 10
CONNECTION_WINDOW: Final = 1 << 30
"""So large that streams whose data must wait never block the others. The streams' windows limit that data."""

_CONFIGURATION: Final = ngh2.Configuration(
    auto_window_update=False,
    stream_reset_rate_limit=RESETS,
    glitch_rate_limit=RESETS,  # also counts the frames that were on their way when a stream was reset
    max_inbound_header_list_size=MAX_HEADER_BYTES,
    max_inbound_header_count=MAX_HEADERS,
)
_GOAWAY: Final = 7

# The events. Compiled code finds these faster than the attributes of a module.
RequestReceived: Final[Any] = ngh2.RequestReceived
DataReceived: Final[Any] = ngh2.DataReceived
TrailersReceived: Final[Any] = ngh2.TrailersReceived
StreamClosed: Final[Any] = ngh2.StreamClosed
WindowUpdated: Final[Any] = ngh2.WindowUpdated
SettingsReceived: Final[Any] = ngh2.SettingsReceived
SettingsAcknowledged: Final[Any] = ngh2.SettingsAcknowledged
PingReceived: Final[Any] = ngh2.PingReceived
PingAcknowledged: Final[Any] = ngh2.PingAcknowledged
ConnectionClosed: Final[Any] = ngh2.ConnectionClosed


class Http2:
    def __init__(self, max_streams: int) -> None:
        self._engine = engine = ngh2.Connection(ngh2.Role.SERVER, _CONFIGURATION)
        self.events: list[Any] = []  # the next one is the last
        # Each call needs these. Compiled code would look them up each time.
        self._receive_data: Any = engine.receive_data
        self._take_events: Any = engine.events
        self._acknowledge: Any = engine.acknowledge_received_data
        self._send_response: Any = engine.send_response
        self._send_data: Any = engine.send_data
        self._send_trailers: Any = engine.send_trailers
        self._data_to_send: Any = engine.data_to_send
        self.last_stream = 0  # whose request was taken from the events
        self._last_words: bytes | None = None  # the remaining output, after the library has given up
        # The client must not learn this setting. `HeaderRepair` acknowledges it in its place.
        engine.initiate_connection({ngh2.Setting.HEADER_TABLE_SIZE: TABLE_BYTES})
        engine.data_to_send()
        engine.update_settings(
            {ngh2.Setting.MAX_CONCURRENT_STREAMS: max_streams, ngh2.Setting.MAX_HEADER_LIST_SIZE: MAX_HEADER_BYTES}
        )
        engine.set_local_window_size(CONNECTION_WINDOW)

    # Input

    def receive(self, data: bytes | memoryview) -> None:
        try:
            self._receive_data(data)
        except ngh2.DenialOfServiceError as flood:
            self.fail(ENHANCE_YOUR_CALM, str(flood))
        except (ngh2.NGH2Error, ValueError) as error:
            self.fail(PROTOCOL_ERROR, str(error))
        else:
            self._collect_events()

    def _collect_events(self) -> None:
        events: list[Any] = self._take_events()
        events.reverse()
        self.events = events + self.events if self.events else events

    def acknowledge(self, stream: int, size: int) -> None:
        """Lets the client send `size` more bytes. All received data must be acknowledged, also of closed streams."""
        try:
            self._acknowledge(size, stream)
        except ngh2.NGH2Error:
            return

    def widen_window(self, stream: int, size: int) -> None:
        """Lets the client send `size` bytes without waiting, even if the windows become narrow meanwhile."""
        with suppress(ngh2.NGH2Error):
            self._engine.set_local_window_size(min(size + STREAM_WINDOW, CONNECTION_WINDOW // 2), stream_id=stream)

    def set_windows(self, size: int) -> None:
        """Changes how much the client may send on each stream before the server acknowledges it."""
        with suppress(ngh2.NGH2Error):
            self._engine.update_settings({ngh2.Setting.INITIAL_WINDOW_SIZE: size})

    # Output

    def take_output(self) -> bytes:
        """All frames that flow control allows. This may close streams, so there may be new events."""
        if self._last_words is None:
            try:
                data: bytes = self._data_to_send()
            except ngh2.NGH2Error as error:
                self.fail(PROTOCOL_ERROR, str(error))
            else:
                self._collect_events()
                return data
        data, self._last_words = self._last_words or b"", b""
        return data

    def send_headers(self, stream: int, headers: Headers, is_last: bool) -> None:
        try:
            self._send_response(stream, headers, end_stream=is_last)
        except ngh2.NGH2Error:
            return

    def send_data(self, stream: int, data: bytes, is_last: bool) -> None:
        try:
            self._send_data(stream, data, end_stream=is_last)
        except ngh2.NGH2Error:
            return

    def send_continue(self, stream: int) -> None:
        with suppress(ngh2.NGH2Error):
            self._engine.send_informational_response(stream, ((b":status", b"100"),))

    def send_trailers(self, stream: int, trailers: Headers) -> None:
        try:
            self._send_trailers(stream, trailers)
        except ngh2.NGH2Error:
            return

    def reset(self, stream: int, error_code: int) -> None:
        """Data that is still queued is lost."""
        with suppress(ngh2.NGH2Error):
            self._engine.reset_stream(stream, error_code)

    def ping(self, payload: bytes) -> None:
        with suppress(ngh2.NGH2Error):
            self._engine.ping(payload)

    def queued_bytes(self, stream: int = 0) -> int:
        """The data that waits for `take_output`, or for a window. With 0, of all streams."""
        return self._engine.queued_body_size(stream) if stream else self._engine.queued_body_size()

    def window(self, stream: int = 0) -> int:
        """How much data the client accepts on this stream. With 0, on the connection."""
        try:
            return self._engine.stream_remote_window_size(stream) if stream else self._engine.remote_window_size
        except ngh2.NGH2Error:
            return 0

    # The end

    def go_away(self, is_final: bool) -> None:
        """Asks the client to open no more streams. After the final GOAWAY, new streams are ignored, and the connection
        ends with its last stream."""
        with suppress(ngh2.NGH2Error):
            if is_final:
                self._engine.send_goaway()
            else:
                self._engine.send_shutdown_notice()

    def disown_after(self, stream: int) -> None:
        """A final GOAWAY, which tells the client that no later stream has had an effect. Sending it closes them."""
        with suppress(ngh2.NGH2Error):
            self._engine.send_goaway(last_stream_id=stream)

    def fail(self, error_code: int, reason: str) -> None:
        """Ends the connection at once. The GOAWAY frame is built here, because the library can't after an error."""
        if self._last_words is None:
            payload = struct.pack(">II", self.last_stream, error_code) + reason.encode()
            self._last_words = frame(_GOAWAY, 0, 0, payload)
            self.events = [ngh2.ConnectionClosed(error_code, reason.encode())]


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload
