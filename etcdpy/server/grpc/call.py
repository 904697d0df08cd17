"""What the methods of a server see: one call, and the two ways to receive its requests."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol, TypeAlias

from cluster.errors import without_frames
from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.status import DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE, StatusError
from etcdpy.server.grpc.head import Head
from etcdpy.server.grpc.http2 import REFUSED_STREAM
from etcdpy.server.grpc.outbox import Outbox, Stream
from etcdpy.server.grpc.readiness import DelayedPreface
from etcdpy.server.process.memory import Reservation

log = logging.getLogger(logger_name(__name__))

DEADLINE_MARGIN_SECONDS: Final = 0.1
"""A client's timer starts before ours. So at its deadline, it resets the stream or disconnects a little before ours."""


class Call(Stream):
    """A method sends its response with the functions of `Stream`, now or later. It may set the callbacks:

    `on_cancel` is called once if the call ends in another way than by `finish`: the client has cancelled it or has
    disconnected, its deadline has passed, a request was invalid, or the server stops. `on_drained` is called when the
    call was congested, and can send again."""

    def __init__(self, outbox: Outbox, stream: int, method: Method, deadline: float, held_bytes: int) -> None:
        super().__init__(outbox, stream)
        self.on_cancel: Callable[[], object] | None = None
        self.on_drained: Callable[[], object] | None = None
        self.method = method
        self.deadline = deadline  # of `time.monotonic`, or 0
        self.held_bytes = held_bytes
        self.timer: asyncio.TimerHandle | None = None
        self.is_paused = False
        self.read_on: Callable[[Call], None] | None = None  # set while requests wait
        self.reservation: Reservation | None = None  # for a large request

    def release_request(self) -> None:
        if self.reservation is not None:
            self.reservation.release()
            self.reservation = None

    def finish(self, error: StatusError | None = None) -> None:
        self.release_request()
        if error is not None and self.is_open:
            self.work.fail(error.code)
        super().finish(error)

    @property
    def preface(self) -> DelayedPreface | None:
        """None if the server was ready when the client connected."""
        return self._outbox.preface

    def turn_away(self, status: StatusError | None) -> None:
        """Ends a call that has had no effect, and makes the client leave this connection. Its other calls continue.
        Without a `status`, the stream is refused, which grpc-go retries once."""
        outbox = self._outbox
        outbox.http2.go_away(is_final=False)  # first, so that the retry can't pick this connection
        if outbox.preface is not None:
            outbox.preface.turned_away()
        if status is not None:
            self.finish(status)
        elif self.is_open:
            self.abandon()
            outbox.http2.reset(self.id, REFUSED_STREAM)
        outbox.flush_soon()

    def disown(self) -> None:
        """Like `turn_away`, but if possible with a GOAWAY that excludes this call and all later ones. Only that makes
        gRPC's C core retry."""
        preface = self._outbox.preface
        if self.is_open and (preface is None or not preface.disown(self.id)):
            self.turn_away(None)

    @property
    def has_responded(self) -> bool:
        return self._has_headers

    def abandon(self) -> None:
        """Ends the work of the call without sending anything."""
        self._give_up(UNAVAILABLE)

    def pause(self) -> None:
        """Delivers no requests until `resume`. Then flow control makes the client wait."""
        self.is_paused = True

    def resume(self) -> None:
        self.is_paused = False
        if self.read_on is not None:
            self._outbox.wait(self)

    def drained(self) -> None:
        """Requests come first, so that a stream that always has something to send can still be told to stop."""
        if self.read_on is not None:
            self.read_on(self)
        if self.on_drained is not None and not self.is_congested:
            _call_back(self.on_drained)

    def cancel(self, error: StatusError) -> None:
        if self.is_open:
            self.finish(error)
            self.cancelled()

    def cancelled(self) -> None:
        self.release_request()
        self.work.end()
        _call_back(self.on_cancel)

    def close(self) -> None:
        """The callbacks are dropped, because they refer back to the call."""
        if not self.work.has_ended and 0 < self.deadline < time.monotonic() + DEADLINE_MARGIN_SECONDS:
            self.work.fail(DEADLINE_EXCEEDED)
        super().close()
        if self.timer is not None:
            self.timer.cancel()
        self.on_cancel = self.on_drained = self.read_on = self.timer = None


def _call_back(callback: Callable[[], object] | None) -> None:
    """The caller works for many calls, so a bug in one method must not interrupt it."""
    try:
        if callback is not None:
            callback()
    except Exception:
        log.exception("unhandled exception in a gRPC call")


def status_of(error: Exception) -> StatusError:
    """Logs an exception that is not meant for the client."""
    if isinstance(error, StatusError):
        return without_frames(error)
    log.error("unhandled exception in a gRPC call", exc_info=error)
    return StatusError(INTERNAL, "internal server error")


class Receiver(Protocol):
    """Gets a stream of requests. It gets none while the response is congested. Both may raise StatusError."""

    def receive(self, message: bytes) -> None: ...

    def end_of_requests(self) -> None: ...


OneRequest: TypeAlias = Callable[[Call, bytes], None]
"""Serves a call with exactly one request. It may raise StatusError."""


class ManyRequests(NamedTuple):
    """Serves a call with a stream of requests. `open` is called before the first one, and may raise StatusError."""

    open: Callable[[Call], Receiver]


Route: TypeAlias = Callable[[Head], OneRequest | ManyRequests]
"""Finds the function for a request, or raises StatusError. The result is used again for equal heads."""


class Method:
    """The result of a `Route`, with what else the head says about the requests."""

    def __init__(self, serve: OneRequest | ManyRequests, head: Head) -> None:
        self.name, self.is_gzip = head.path.rpartition("/")[2], head.is_gzip
        self.serve: OneRequest | None = None if isinstance(serve, ManyRequests) else serve
        self.open = serve.open if isinstance(serve, ManyRequests) else None
