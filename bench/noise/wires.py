"""One connection of the noisy client in each transport. It counts responses, and decodes none."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
import struct
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from typing import Final

import httptools

from ..address import Address
from .calls import RENEW_SECONDS, Transport
from .encoding import Encoded
from .line import ENDINGS, SLOW_BYTES_PER_SECOND, Line, Pace

_PAUSE_SECONDS: Final = 0.05
_SLOW_PIECES: Final = 30
_SLOW_READ_BYTES_PER_SECOND: Final = 80_000
_CANCEL_AFTER_SECONDS: Final = (0.002, 0.02, 0.1, 0.3)
_HASTY_SHARE: Final = 0.25
"""Of the connections that vanish. The others finish their handshake, or none would reach a busy member."""
_MOST_ATTEMPTS: Final = 100_000
_SILENCE_SECONDS: Final = 0.2
_CLOSE: Final = b"\x88\x02\x03\xe8"
"""The last frame on a websocket."""


@dataclass
class Tally:
    """A call is served or refused when its response begins."""

    calls: int = 0
    served: int = 0
    refused: int = 0
    sent_bytes: int = 0
    received_bytes: int = 0
    written_bytes: int = 0
    """Of the calls that ask the members to store something."""
    disconnects: int = 0
    keep_alives: int = 0
    """The streams that the quiet client on a shared connection has opened. It needs one, unless the member ends it."""


@dataclass
class Job:
    """What all connections of one kind share. `calls_left` bounds their calls."""

    address: Address
    request: Encoded
    manner: str
    at_once: int
    calls_left: int
    writes: bool
    is_endless: bool
    tally: Tally
    has_slow_link: bool = False
    renewal: Encoded | None = None
    """Of the quiet client that shares the first connection."""
    pace: Pace = field(default_factory=Pace)

    def take(self) -> int:
        """The number of calls in the next round of a connection."""
        calls = min(self.at_once, self.calls_left)
        self.calls_left -= calls
        self.tally.calls += calls
        self.tally.written_bytes += calls * self.request.plain_bytes * self.writes
        return calls

    def give_back(self, calls: int) -> None:
        """For calls that were cancelled before their request was complete. They can't write anything."""
        if self.tally.calls < _MOST_ATTEMPTS:
            self.calls_left += calls
            self.tally.written_bytes -= calls * self.request.plain_bytes * self.writes

    def count(self, is_served: bool) -> None:
        self.tally.served += is_served
        self.tally.refused += not is_served


class Link:
    """A line that is used in the job's manner."""

    def __init__(self, job: Job, number: int, line: Line) -> None:
        self.job = job
        self.number = number
        self.line = line
        self._rounds = itertools.count(number)

    async def send(self, data: bytes | memoryview) -> None:
        before = self.line.sent_bytes
        try:
            await self.line.send(data)
        finally:  # on a slow link, every request may be cancelled halfway
            self.job.tally.sent_bytes += self.line.sent_bytes - before

    async def pieces(self, data: bytes) -> AsyncIterator[memoryview]:
        is_slow = self.job.manner == "slow-send"
        size = len(data) // _SLOW_PIECES + 1 if is_slow else len(data) + 1
        for at in range(0, len(data), size):
            yield memoryview(data)[at : at + size]
            if is_slow:
                await asyncio.sleep(_PAUSE_SECONDS)

    async def receive(self) -> bytes:
        """Raises EOFError."""
        data = await self.line.receive()
        self.job.tally.received_bytes += len(data)
        return data

    def patience(self) -> float | None:
        """The seconds after which it gives up a round, also in the middle of a request."""
        if self.job.manner != "cancel":
            return None
        return _CANCEL_AFTER_SECONDS[next(self._rounds) % len(_CANCEL_AFTER_SECONDS)]


async def keep_calling(job: Job, transport: Transport, number: int) -> None:
    """One connection, and a new one whenever it ends, until the job has no calls left.

    One that vanishes lives for 0.3 ms to 2 s: it may end in the handshake, in a request or in a response."""
    is_shared = transport == "shared" and number == 0
    wire = _WIRES["grpc" if transport == "shared" and not is_shared else transport]
    rate, source = SLOW_BYTES_PER_SECOND * job.has_slow_link, random.Random(number)
    for attempt in itertools.count(number):
        if not (job.calls_left or is_shared):
            return
        lifetime = 10 ** source.uniform(-3.5, 0.3) if job.manner == "vanish" and not is_shared else None
        with contextlib.closing(Line(rate, _SLOW_READ_BYTES_PER_SECOND if job.manner == "slow-read" else rate)) as line:
            is_given_up = is_lost = False
            try:
                async with asyncio.timeout(lifetime if source.random() < _HASTY_SHARE else None):
                    await line.connect(job.address, None if is_shared else job.pace)
                async with asyncio.timeout(lifetime):
                    await wire(Link(job, attempt, line))
            except* TimeoutError:
                is_given_up = True
            except* (OSError, EOFError):
                is_lost = True
            if is_given_up:  # not in `except*`, which would wrap a cancellation in a group
                await line.prepare_ending(source.choice(ENDINGS))
            if is_lost:
                job.tally.disconnects += 1
                await asyncio.sleep(_PAUSE_SECONDS)


async def _exchange(link: Link, data: bytes, read: Callable[[], Coroutine[None, None, None]]) -> bool:
    """Sends and reads at the same time. Returns False if it has given up."""
    try:
        async with asyncio.timeout(link.patience()), asyncio.TaskGroup() as tasks:
            tasks.create_task(read())
            async for piece in link.pieces(data):
                await link.send(piece)
    except TimeoutError:
        return False
    return True


class _Http:
    """The requests of a round are pipelined."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._parser = httptools.HttpResponseParser(self)
        self._open = 0

    async def run(self) -> None:
        job = self._link.job
        request = job.request.head + job.request.body
        while calls := job.take():
            self._open = calls
            if not await _exchange(self._link, request * calls, self._read):
                return

    async def _read(self) -> None:
        while self._open:
            self._parser.feed_data(await self._link.receive())

    def on_headers_complete(self) -> None:
        self._link.job.count(self._parser.get_status_code() < 300)

    def on_message_complete(self) -> None:
        self._open -= 1


async def _websocket(link: Link) -> None:
    """One call. It ends when the member closes the connection, or is silent after a response."""
    job = link.job

    async def read() -> None:
        data = await link.receive()
        job.count(b'"error"' not in data[:100] and data[0] != _CLOSE[0])
        with contextlib.suppress(TimeoutError, EOFError):
            while not data.endswith(_CLOSE):
                async with asyncio.timeout(None if job.is_endless else _SILENCE_SECONDS):
                    data = await link.receive()

    await link.send(job.request.head)
    is_upgraded = (await link.receive()).startswith(b"HTTP/1.1 101")
    if job.take():
        if is_upgraded:
            await _exchange(link, job.request.body, read)
        else:
            job.count(False)


_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GOAWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_END_STREAM = _ACK = 1
_END_HEADERS: Final = 4
_INITIAL_WINDOW_SIZE: Final = 4
_CANCEL: Final = struct.pack(">I", 8)
_DEFAULT_WINDOW: Final = 65_535
_WIDE_WINDOW: Final = 1 << 30
_FRAME_BYTES: Final = 16_384
_STATUS_200: Final = b"\x88"


@dataclass
class _Stream:
    credit: int = 0
    """The member's updates of the window, minus the bytes that were sent."""
    is_sent: bool = False
    has_data: bool = False
    is_ok: bool = False


class _Http2:
    """HTTP/2 with flow control. The calls of a round send one after the other, or slowly side by side. Every other slow
    reader also never widens the windows of its streams."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._job = link.job
        self._ids = itertools.count(1, 2)
        self._streams: dict[int, _Stream] = {}
        self._window = self._stream_window = _DEFAULT_WINDOW
        self._unreturned = 0
        self._output = deque([b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"])
        self._output_bytes = len(self._output[0])
        self._has_output = asyncio.Event()
        self._has_moved = asyncio.Event()

    async def run(self) -> None:
        is_narrow = self._job.manner == "slow-read" and self._link.number % 2
        window = _DEFAULT_WINDOW if is_narrow else _WIDE_WINDOW
        self._frame(_SETTINGS, 0, 0, struct.pack(">HI", _INITIAL_WINDOW_SIZE, window))
        self._frame(_WINDOW_UPDATE, 0, 0, struct.pack(">I", _WIDE_WINDOW))
        async with asyncio.TaskGroup() as tasks:
            background = [tasks.create_task(self._read()), tasks.create_task(self._write())]
            await self._call()
            for task in background:
                task.cancel()

    async def _call(self) -> None:
        while calls := self._job.take():
            await self._round(calls)

    async def _round(self, calls: int) -> None:
        request = self._job.request
        self._streams = {next(self._ids): _Stream() for _ in range(calls)}
        for stream in self._streams:
            self._frame(_HEADERS, _END_HEADERS | _END_STREAM * (not request.body), stream, request.head)
        left = len(request.body)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._link.patience()):
                async for piece in self._link.pieces(request.body):
                    left -= len(piece)
                    for stream in list(self._streams):
                        await self._send(stream, piece, ends=not (left or self._job.is_endless))
                while self._streams:
                    await self._progress()
        for stream in self._streams:
            self._frame(_RESET, 0, stream, _CANCEL)
        self._job.give_back(sum(not stream.is_sent for stream in self._streams.values()))

    async def _send(self, number: int, data: memoryview, *, ends: bool) -> None:
        while data and (stream := self._streams.get(number)):
            size = min(len(data), _FRAME_BYTES, self._window, self._stream_window + stream.credit)
            if size <= 0 or self._must_wait():
                await self._progress()
                continue
            self._window -= size
            stream.credit -= size
            stream.is_sent = ends and size == len(data)
            self._frame(_DATA, _END_STREAM * stream.is_sent, number, data[:size])
            data = data[size:]

    def _must_wait(self) -> bool:
        return self._output_bytes > self._link.line.piece_bytes

    async def _progress(self) -> None:
        self._has_moved.clear()
        await self._has_moved.wait()

    def _frame(self, kind: int, flags: int, stream: int, payload: bytes | memoryview) -> None:
        self._output.append(struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload)
        self._output_bytes += 9 + len(payload)
        self._has_output.set()

    async def _write(self) -> None:
        while await self._has_output.wait():
            self._has_output.clear()
            while self._output:
                piece = bytearray()
                while self._output and len(piece) < self._link.line.piece_bytes:
                    piece += self._output.popleft()
                await self._link.send(memoryview(piece))
                self._output_bytes -= len(piece)
                self._has_moved.set()

    async def _read(self) -> None:
        data = b""
        while True:
            data += await self._link.receive()
            at, view = 0, memoryview(data)
            while at + 9 <= len(data):
                size_and_kind, flags, stream = struct.unpack_from(">IBI", data, at)
                end = at + 9 + (size_and_kind >> 8)
                if end > len(data):
                    break
                (self._on_stream if stream else self._on_connection)(
                    size_and_kind & 0xFF, flags, stream, view[at + 9 : end]
                )
                self._unreturned += end - at - 9 if size_and_kind & 0xFF == _DATA else 0
                at = end
            data = data[at:]
            if self._unreturned > _WIDE_WINDOW // 2:
                self._frame(_WINDOW_UPDATE, 0, 0, struct.pack(">I", self._unreturned))
                self._unreturned = 0
            self._has_moved.set()

    def _on_connection(self, kind: int, flags: int, _: int, payload: memoryview) -> None:
        if kind == _WINDOW_UPDATE:
            self._window += int.from_bytes(payload)
        elif kind == _SETTINGS and not flags & _ACK:
            self._stream_window = dict(struct.iter_unpack(">HI", payload)).get(
                _INITIAL_WINDOW_SIZE, self._stream_window
            )
            self._frame(_SETTINGS, _ACK, 0, b"")
        elif kind == _PING and not flags & _ACK:
            self._frame(_PING, _ACK, 0, payload)
        elif kind == _GOAWAY:
            raise EOFError

    def _on_stream(self, kind: int, flags: int, number: int, payload: memoryview) -> None:
        stream = self._streams.get(number)
        if stream is None:
            return
        if kind == _WINDOW_UPDATE:
            stream.credit += int.from_bytes(payload)
        elif kind == _HEADERS:
            stream.is_ok |= bytes(payload[:1]) == _STATUS_200
        elif kind == _DATA and not stream.has_data:
            stream.has_data = True
            self._job.count(stream.is_ok)
        if _ends_stream(kind, flags):
            del self._streams[number]
            if not stream.has_data:
                self._job.count(False)


class _Shared(_Http2):
    """A quiet client renews its lease on the same connection, and waits for no response. As in gRPC's libraries, its
    stream need not wait until the others have sent everything."""

    _is_renewal_due = False
    _keep_alive = 0

    async def _call(self) -> None:
        renewal = self._job.renewal
        assert renewal
        self._job.tally.keep_alives += 1
        self._keep_alive = next(self._ids)
        self._frame(_HEADERS, _END_HEADERS, self._keep_alive, renewal.head)
        while self._output:
            await self._progress()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(super()._call())
            while True:
                await asyncio.sleep(RENEW_SECONDS)
                await self._renew(renewal.body)

    async def _renew(self, message: bytes) -> None:
        self._is_renewal_due = True
        while self._window < len(message):
            await self._progress()
        self._is_renewal_due = False
        self._window -= len(message)
        self._frame(_DATA, 0, self._keep_alive, message)
        self._output.rotate()

    def _must_wait(self) -> bool:
        return self._is_renewal_due or super()._must_wait()

    def _on_stream(self, kind: int, flags: int, number: int, payload: memoryview) -> None:
        if number == self._keep_alive and _ends_stream(kind, flags):
            raise EOFError
        super()._on_stream(kind, flags, number, payload)


def _ends_stream(kind: int, flags: int) -> bool:
    return kind == _RESET or (kind in (_DATA, _HEADERS) and bool(flags & _END_STREAM))


_WIRES: Final[Mapping[Transport, Callable[[Link], Awaitable[None]]]] = {
    "grpc": lambda link: _Http2(link).run(),
    "shared": lambda link: _Shared(link).run(),
    "http2": lambda link: _Http2(link).run(),
    "gateway": lambda link: _Http(link).run(),
    "http": lambda link: _Http(link).run(),
    "websocket": _websocket,
}
