"""The gateway's end of a stream: turns responses into JSON texts, and passes them to a chunked body or a websocket."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.http.stream import Client, write_in_turns
from etcdpy.server.http.wire import Framing, chunk, last_chunk
from etcdpy.server.process.work import Work
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.gateway import responses
from etcdpy.server.v3.gateway.json_codec import Message
from etcdpy.server.v3.gateway.key_values import event_parts
from etcdpy.server.v3.gateway.responses import slices_of
from etcdpy.server.v3.rpc.call import MAX_SHARED_BYTES, Session, SharedEvents

_ENCODING: Final = "json"


class Frames(NamedTuple):
    """Turns a message into bytes for `client`. `large` gets a function that returns its slices."""

    client: Client
    small: Callable[[bytes], bytes]
    large: Callable[[Callable[[], Iterator[bytes]]], Iterator[bytes]]


class Outbox:
    """Implements `Sink`. `error` is that with which the stream has ended. A small response is written at once if the
    client can take it. All others wait for `pass_on`."""

    def __init__(self, codec: Message, work: Work) -> None:
        self._codec = codec
        self._work, work.may_pause = work, True
        self._frames: Frames | None = None
        self._waiting: deque[Fields] = deque()
        self._news = asyncio.Event()
        self._is_empty = asyncio.Event()
        self._is_empty.set()
        self._has_ended = False
        self.error: RequestError | None = None
        self.wants_requests = asyncio.Event()
        self.wants_requests.set()

    def send(self, response: Fields) -> None:
        frames = self._frames
        if frames is not None and not self._waiting and not frames.client.is_congested and _is_small(response):
            frames.client.write(frames.small(self._text(response)))
            return
        self._waiting.append(response)
        self._is_empty.clear()
        self._news.set()

    @property
    def is_congested(self) -> bool:
        return bool(self._waiting)

    async def drained(self) -> None:
        await self._is_empty.wait()

    def finish(self, error: RequestError | None) -> None:
        self._has_ended, self.error = True, error
        if error is not None:
            self._work.fail(error.kind.code)
        self._news.set()

    def pause_requests(self) -> None:
        self.wants_requests.clear()

    def resume_requests(self) -> None:
        self.wants_requests.set()

    async def has_response(self) -> bool:
        """Waits for a response, or for the end."""
        while not self._waiting and not self._has_ended:
            self._news.clear()
            await self._news.wait()
        return bool(self._waiting)

    async def pass_on(self, frames: Frames) -> None:
        """Returns at the end of the stream. Its error is the last message."""
        self._frames = frames
        while await self.has_response():
            await frames.client.drained()
            await write_in_turns(self._work, frames.client, self._framed(self._waiting[0], frames))
            self._waiting.popleft()
            if not self._waiting:
                self._is_empty.set()
        self._frames = None
        if self.error is not None:
            frames.client.write(frames.small(responses.stream_error(self.error.kind).body))
        await frames.client.drained()

    def _framed(self, response: Fields, frames: Frames) -> Iterator[bytes]:
        if _is_small(response):
            yield frames.small(self._text(response))
        else:
            yield from frames.large(partial(self._slices, response))

    def _text(self, response: Fields) -> bytes:
        """Small events are encoded once for all streams."""
        events: SharedEvents | None = response.get("events")
        if events is None:
            return f'{{"result":{self._codec.encode(response)}}}'.encode("utf-8", "surrogateescape")
        if _ENCODING not in events.encoded:
            events.encoded[_ENCODING] = "".join(event_parts(events.records, events.previous)).encode()
        return b"%b%b]}}" % (self._start(response).encode(), events.encoded[_ENCODING])

    def _slices(self, response: Fields) -> Iterator[bytes]:
        events: SharedEvents = response["events"]
        return slices_of(chain([self._start(response)], event_parts(events.records, events.previous), ["]}}"]))

    def _start(self, response: Fields) -> str:
        return f'{{"result":{self._codec.encode({**response, "events": None})[:-1]},"events":['


def _is_small(response: Fields) -> bool:
    events: SharedEvents | None = response.get("events")
    return events is None or events.size <= MAX_SHARED_BYTES


class ChunkedStream:
    """Implements `Stream`. Each message is one line and one chunk, because some clients parse each chunk."""

    headers = responses.STREAM_HEADERS

    def __init__(self, outbox: Outbox, session: Session) -> None:
        self._outbox = outbox
        self._session = session

    async def send(self, client: Client, framing: Framing) -> bool:
        def small(text: bytes) -> bytes:
            return chunk(text + b"\n", framing)

        try:
            await self._outbox.pass_on(Frames(client, small, partial(_large_chunk, framing)))
        finally:
            self._session.close()
        client.write(last_chunk(framing))
        return True


def _large_chunk(framing: Framing, slices: Callable[[], Iterator[bytes]]) -> Iterator[bytes]:
    """A chunk begins with its size. The message is encoded twice, so that a slow reader doesn't hold all of it."""
    if framing.version:
        size = 1
        for piece in slices():
            size += len(piece)
            yield b""
        yield b"%x\r\n" % size
    yield from slices()
    yield b"\n\r\n" if framing.version else b"\n"
