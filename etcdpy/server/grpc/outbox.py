"""Sends the responses of a connection, as fast as the client reads them.

A small message goes to HTTP/2's queue at once. A large one is an iterator of pieces, and the next piece is made only
when the client's window has room for it. So a large response needs little memory, and other clients are served between
its pieces. The small output of one iteration of the event loop is written together at its end.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from time import monotonic
from typing import Final

from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.framing import PREFIX_BYTES, TRAFFIC, prefix
from etcdpy.base.protocol.status import (
    CANCELED,
    INTERNAL,
    OK_TRAILERS,
    RESOURCE_EXHAUSTED,
    RESPONSE_HEADERS,
    StatusError,
    only_trailers_of,
    trailers_of,
)
from etcdpy.server.grpc.http2 import ENHANCE_YOUR_CALM, NO_ERROR, Http2
from etcdpy.server.grpc.readiness import DelayedPreface
from etcdpy.server.http.link import Link
from etcdpy.server.http.two_threads import Write, write_all
from etcdpy.server.process.memory import PROGRESS_BYTES
from etcdpy.server.process.scheduler import LARGE, SMALL, Job, Share
from etcdpy.server.process.system import TCP_NOTSENT_LOWAT
from etcdpy.server.process.work import Work

log = logging.getLogger(logger_name(__name__))

PIECE_BYTES: Final = 64 << 10
"""The usual size of a piece. A stream that has more than this in the queue is congested."""
SMALL_BYTES: Final = 4 << 10
"""More than this is queued only as far as the window has room: the library frees data only when all of it is sent."""
MAX_QUEUED_BYTES: Final = 1 << 20
"""If the queue of a connection has more, `SMALL_BYTES` in it make a stream congested."""
MAX_BACKLOG_BYTES: Final = 8 << 20
MAX_TURN_BYTES: Final = 256 << 10
SLOW_STEP_SECONDS: Final = 0.1
"""Steps grow only while they follow each other faster. On a slow link, all other responses wait behind their output."""
SECONDS_PER_BYTE: Final = 2e-9
"""About what it costs to frame, encrypt and write output, which happens after the step that queues it."""
MANY_WRITES: Final = 256
"""So many connections are written to with two threads."""

_INTERNAL_ERROR: Final = 2


class Flusher:
    """Writes the output of all connections, once in an iteration of the event loop."""

    def __init__(self) -> None:
        self._due: list[Outbox] = []
        self._call_soon = asyncio.get_running_loop().call_soon

    def add(self, outbox: Outbox) -> None:
        if not self._due:
            self._call_soon(self._flush)
        self._due.append(outbox)

    def _flush(self) -> None:
        due, self._due = self._due, []
        writes: list[Write] = []
        for outbox in due:
            data = outbox.take()
            if len(due) >= MANY_WRITES and 0 < len(data) < PIECE_BYTES:
                writes.append((outbox.link, data))
            elif data:
                outbox.link.write(data)
        if writes:
            write_all(writes)
        for outbox in due:
            if outbox.flushed is not None:
                outbox.flushed()


class Outbox(Job):
    """The sending side of a connection. Its steps make the pieces. `flushed` is called after each write, and is None
    after the last."""

    def __init__(self, share: Share, http2: Http2, link: Link, flusher: Flusher, flushed: Callable[[], None]) -> None:
        super().__init__(share, SMALL, True)
        self.http2 = http2
        self.link = link
        self.flushed: Callable[[], None] | None = flushed
        self.preface: DelayedPreface | None = None
        self.is_writable = True
        self.has_responded = False
        self.queued_bytes = self.written_bytes = 0
        self.backlog_bytes = 0  # the memory of the iterators
        self._flusher = flusher
        self._step_bytes, self._stepped_at = 0, 0.0
        self._is_due = False
        self._ready: dict[int, Stream] = {}  # they have something to do, and take turns
        self._blocked: dict[int, Stream] = {}  # they wait for their window
        self._unwanted: set[int] = set()  # they have their status, and the client may still send

    def release_preface(self) -> None:
        if self.preface is not None:
            self.preface.release()

    def shorten_kernel_queue(self) -> None:
        """Otherwise a renewal's response may wait behind megabytes. Not for plain requests: their clients may pause
        without a limit only if the kernel has taken the response."""
        raw = self.link.transport.get_extra_info("socket")
        if raw is not None:
            with suppress(OSError, ValueError):  # a Unix socket, or a closed one
                raw.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, PIECE_BYTES)

    def flush_soon(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._flusher.add(self)

    def queue(self, stream: int, data: bytes) -> None:
        self.http2.send_data(stream, data, False)
        if len(data) > SMALL_BYTES:
            self.share.charge(len(data) * SECONDS_PER_BYTE)
        self.queued_bytes += len(data)
        self.has_responded = True

    def wait(self, stream: Stream) -> None:
        """Calls `stream.advance` whenever its window has room, until that returns False."""
        if stream.id not in self._blocked:
            self._ready[stream.id] = stream
            self.flush_soon()

    def stop_requests(self, stream: int) -> None:
        """Resets a stream after its status is sent, which tells the client to stop sending."""
        self._unwanted.add(stream)
        self.flush_soon()

    def forget(self, stream: int) -> None:
        if self._ready or self._blocked or self._unwanted:
            self._unwanted.discard(stream)
            self._ready.pop(stream, None)
            self._blocked.pop(stream, None)

    @property
    def is_waiting(self) -> bool:
        """Whether a larger window could cause output."""
        return bool(self.queued_bytes or self._ready or self._unwanted)

    def unblock_all(self) -> None:
        self._ready.update(self._blocked)
        self._blocked.clear()

    def window_opened(self, stream: int) -> None:
        if stream in self._blocked:
            self._ready[stream] = self._blocked.pop(stream)

    @property
    def _can_write(self) -> bool:
        return self.is_writable and not self.link.transport.is_closing()

    def take(self) -> bytes:
        """The bytes to write now."""
        self._is_due = False
        if not self._can_write or (self.preface is not None and self.preface.is_held):
            return b""
        data = self.http2.take_output()
        if self._unwanted:
            data += self._resets()
        if self.queued_bytes:
            self.queued_bytes = self.http2.queued_bytes()
            self.written_bytes += len(data)
        if self._ready and self.http2.window() > 0:
            self.schedule()
        self.share.bytes_out += len(data)
        return data

    def _resets(self) -> bytes:
        """A status that is still in the queue would be lost. The library sends it only if both windows have room."""
        http2 = self.http2
        if http2.window() > 0:
            for stream in [one for one in self._unwanted if http2.window(one) > 0]:
                self._unwanted.remove(stream)
                http2.reset(stream, NO_ERROR)
        return http2.take_output()

    def step(self) -> bool:
        """The next step follows the write."""
        if not self._can_write:
            return False
        http2, before = self.http2, self.queued_bytes
        now: float = monotonic()
        recent = self._step_bytes if now - self._stepped_at < SLOW_STEP_SECONDS else 0
        self._step_bytes, self._stepped_at = min(recent + PIECE_BYTES // 4, MAX_TURN_BYTES), now
        limit = before + min(self._step_bytes, http2.window())
        flushing: dict[int, Stream] = {}
        while self._ready and self.queued_bytes < limit:
            stream = self._ready.pop(next(iter(self._ready)))
            queued = http2.queued_bytes(stream.id)
            if http2.window(stream.id) <= queued:
                self._blocked[stream.id] = stream
            elif queued and stream._backlog is None:
                flushing[stream.id] = stream
            elif stream.advance():
                self._ready[stream.id] = stream
            if not self.share.has_turn():
                break
        self._ready.update(flushing)
        self.kind = LARGE if self._ready or self.queued_bytes - before >= PIECE_BYTES // 2 else SMALL
        if self.queued_bytes - before >= PIECE_BYTES:  # a fast reader need not wait for the next iteration
            self.link.write(self.take())
        self.flush_soon()
        return False


class Stream:
    """The response of one call: messages, and then a status. After the status, or if the client has cancelled the
    call, the methods do nothing. `work` ends when the response is sent or given up."""

    def __init__(self, outbox: Outbox, stream: int) -> None:
        self.id = stream
        self.is_open = True
        self.has_all_requests = False
        self.work = Work(outbox.share)
        self._outbox = outbox
        self._has_headers = False
        self._backlog: deque[tuple[Iterator[bytes], int]] | None = None
        self._rest = b""  # of the last piece
        self._error: StatusError | None = None  # the status waits for the backlog
        self._sent_bytes = 0  # since the last progress

    @property
    def has_room(self) -> bool:
        """Whether to use `send` for a message of up to `PIECE_BYTES`. Otherwise `send_pieces` needs less memory."""
        outbox = self._outbox
        has_room = outbox.queued_bytes < MAX_QUEUED_BYTES and outbox.backlog_bytes < MAX_BACKLOG_BYTES
        return has_room and self._backlog is None

    @property
    def is_congested(self) -> bool:
        """Whether the client must read before it gets more messages. Then `drained` is called later."""
        outbox = self._outbox
        if self._backlog is None:
            allowed = PIECE_BYTES if outbox.queued_bytes < MAX_QUEUED_BYTES else SMALL_BYTES
            if outbox.queued_bytes <= allowed or outbox.http2.queued_bytes(self.id) <= allowed:
                return False
        if self.is_open:
            self._wait()
        return self.is_open

    def _wait(self) -> None:
        self._outbox.wait(self)

    def drained(self) -> None:
        """The stream is not congested any more."""

    def cancelled(self) -> None:
        """The stream has ended without `finish`."""

    def send(self, message: bytes) -> None:
        if self._backlog is not None or (len(message) > SMALL_BYTES and len(message) + PREFIX_BYTES > self._room()):
            self.send_pieces(iter((prefix(len(message)), message)), len(message))
        elif self.is_open:
            self._queue(prefix(len(message)) + message)
            self._outbox.flush_soon()

    def send_pieces(self, pieces: Iterator[bytes], held_bytes: int) -> None:
        """Sends a message that begins with its `prefix`. An empty piece only lets other work run. Before its first
        byte, the iterator may raise StatusError. `held_bytes` is about the memory that it needs without a
        reservation."""
        if self.is_open:
            if self._backlog is None:
                self._backlog = deque()
            self._backlog.append((pieces, held_bytes))
            self._outbox.backlog_bytes += held_bytes
            self._note_progress()
            self._wait()
            self._outbox.flush_soon()

    def finish(self, error: StatusError | None = None) -> None:
        """Sends the status after the messages."""
        if not self.is_open:
            return
        self.is_open = False
        if self._backlog is None:
            self._end(error)
        else:
            self._error = error

    def close(self) -> None:
        """Frees all that is not sent, because the stream is gone."""
        self._outbox.forget(self.id)
        self._give_up(CANCELED)

    def advance(self) -> bool:
        """Does the next step that needed room. Returns whether there may be another."""
        self.work.name(self.work.method)
        if self._rest:
            self._queue_what_fits(self._rest)
            return True
        if self._backlog is not None:
            self._queue_piece(self._backlog)
            return True
        if self.is_open:
            self.drained()
        return False

    def _queue_piece(self, backlog: deque[tuple[Iterator[bytes], int]]) -> None:
        try:
            piece = next(backlog[0][0], None)
        except StatusError as error:
            self._give_up(error.code)
            self._end(error)
            return
        except Exception as failure:
            if not isinstance(failure, ConnectionError):
                log.exception("unhandled exception in a response")
            self.reset(_INTERNAL_ERROR)
            return
        if piece is None:
            self._outbox.backlog_bytes -= backlog.popleft()[1]
            if not backlog:
                self._backlog = None
                if not self.is_open:
                    self._end(self._error)
        elif piece:
            self._queue_what_fits(piece)
        else:
            self._note_progress()

    def _note_progress(self) -> None:
        self._sent_bytes = 0
        self.work.wait_for_client(self.reset)

    def reset(self, error_code: int = ENHANCE_YOUR_CALM) -> None:
        """No status can follow a part of a message. For the default code, clients report RESOURCE_EXHAUSTED."""
        self._give_up(RESOURCE_EXHAUSTED if error_code == ENHANCE_YOUR_CALM else INTERNAL)
        self._outbox.http2.reset(self.id, error_code)
        self._outbox.flush_soon()

    def _queue_what_fits(self, piece: bytes) -> None:
        room = self._room()
        self._sent_bytes += min(room, len(piece))
        if self._sent_bytes >= PROGRESS_BYTES:
            self._note_progress()
        self._queue(piece[:room])
        self._keep(piece[room:])

    def _room(self) -> int:
        return self._outbox.http2.window(self.id) - self._outbox.http2.queued_bytes(self.id)

    def _keep(self, rest: bytes) -> None:
        self._outbox.backlog_bytes += len(rest) - len(self._rest)
        self._rest = rest

    def _give_up(self, code: int) -> None:
        """`code` is the status that the client reports for the unfinished call."""
        if not self.work.has_ended:
            self.work.fail(code)
        if self._backlog is not None:
            self._outbox.backlog_bytes -= sum([held for _, held in self._backlog])
            self._backlog = None
            self._keep(b"")
        if self.is_open:
            self.is_open = False
            self.cancelled()
        self.work.end()

    def _queue(self, data: bytes) -> None:
        self._send_headers()
        self._outbox.queue(self.id, data)
        TRAFFIC.sent_bytes += len(data)

    def _send_headers(self) -> None:
        if not self._has_headers:
            self._has_headers = True
            self._outbox.http2.send_headers(self.id, RESPONSE_HEADERS, False)

    def _end(self, error: StatusError | None) -> None:
        if error is None or self._has_headers:
            self._send_headers()
            self._outbox.http2.send_trailers(self.id, OK_TRAILERS if error is None else trailers_of(error))
        else:
            self._outbox.http2.send_headers(self.id, only_trailers_of(error), True)
        self.work.end()
        self._outbox.has_responded = True
        self._outbox.flush_soon()
        if not self.has_all_requests:
            self._outbox.stop_requests(self.id)
