"""The stream of a plain request, which is one that is not gRPC. It shares the flow control and the limits of calls."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from etcdpy.grpc.inbox import Inbox
from etcdpy.grpc.outbox import PIECE_BYTES, SMALL_BYTES, Outbox, Stream
from etcdpy.protocol.status import Headers

LINGER_SECONDS = 0.5
_CANCEL: Final = 8


class PlainStream(Stream):
    """The response is `begin`, any number of `write`, and `finish`. `on_change` is called when more of the body has
    come, or when the stream can send again. `on_cancel` is called if it ends without `finish`."""

    def __init__(self, outbox: Outbox, inbox: Inbox, stream: int, headers: Headers, held_bytes: int) -> None:
        super().__init__(outbox, stream)
        self.headers = headers
        self.held_bytes = held_bytes
        self.transport = outbox.output.transport
        self.on_change: Callable[[], object] | None = None
        self.on_cancel: Callable[[], object] | None = None
        self.is_endless = False
        self.received_bytes = 0
        self._inbox = inbox
        self._body = bytearray()
        self._queued_bytes = 0
        self._has_ended = False  # END_STREAM is in the queue
        self._linger: asyncio.TimerHandle | None = None

    # The request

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
        self._changed()

    def wait_for_memory(self) -> None:
        self._inbox.wait_for_memory(self.id)

    def expect_body(self, size: int) -> None:
        """The request has the memory for so many bytes."""
        self._inbox.stop_waiting(self.id)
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

    def begin(self, headers: Headers, has_body: bool) -> None:
        if self.is_open:
            self._has_headers = True
            self._has_ended = not has_body
            self._outbox.http2.send_headers(self.id, headers, not has_body)
            self._outbox.flush_soon()

    def write(self, data: bytes) -> None:
        if not data or not self.is_open or self._has_ended:
            return
        if self.has_backlog or (len(data) > SMALL_BYTES and (len(data) > self._room() or not self.has_room)):
            self.send_pieces(_pieces(data), len(data))
        else:
            self._queue(data)
            self._outbox.flush_soon()

    def write_last(self, data: bytes) -> None:
        """Like `write` and `finish`, but a small body needs only one frame."""
        if self.is_open and not self._has_ended and not self.has_backlog and len(data) <= SMALL_BYTES:
            self._has_ended = True
            self._outbox.http2.send_last_data(self.id, data)
            self._outbox.queued_bytes += len(data)
        self.write(data)
        self.finish()

    @property
    def progress(self) -> int:
        """A number that changes while the client reads."""
        unsent = 0 if self._outbox.is_writable else self.transport.get_write_buffer_size()
        return self._queued_bytes - self._outbox.http2.queued_bytes(self.id) - unsent

    def abort(self) -> None:
        """Tells the client that the response is incomplete."""
        if self.is_open or self.has_backlog:
            self._give_up()
            self._outbox.http2.reset(self.id, _CANCEL)
            self._outbox.flush_soon()

    def drained(self) -> None:
        self.work.wait_for_client(None)
        self._changed()

    def cancelled(self) -> None:
        if self.on_cancel is not None:
            self.on_cancel()

    def close(self) -> None:
        """The callbacks are dropped, because they refer back to the stream."""
        super().close()
        if self._linger is not None:
            self._linger.cancel()
        self._inbox.stop_waiting(self.id)
        self.take_body()
        self._changed()
        self.on_change = self.on_cancel = None

    def _changed(self) -> None:
        if self.on_change is not None:
            self.on_change()

    def _queue(self, data: bytes) -> None:
        self._queued_bytes += len(data)
        self._outbox.queue(self.id, data)

    def _send_trailers(self, trailers: Headers) -> None:
        """A plain response ends without them. curl loses it if a reset follows at once, while it still sends."""
        if not self._has_ended:
            self._has_ended = True
            self._outbox.http2.send_last_data(self.id, b"")
        self.work.end()
        self.take_body()
        self._outbox.flush_soon()
        if not self.has_all_requests:
            self._linger = asyncio.get_running_loop().call_later(LINGER_SECONDS, self._stop_request)

    def _stop_request(self) -> None:
        self._outbox.stop_requests(self.id)
        self._outbox.flush_soon()


def _pieces(data: bytes) -> Iterator[bytes]:
    for at in range(0, len(data), PIECE_BYTES):
        yield data[at : at + PIECE_BYTES]
