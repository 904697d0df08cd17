"""The gateway's end of a stream: turns responses into JSON texts, and passes them to a chunked body or a websocket."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import Protocol

from etcdpy.http.stream import Client
from etcdpy.http.wire import Framing, chunk, last_chunk
from etcdpy.v3.errors import RequestError
from etcdpy.v3.gateway import responses
from etcdpy.v3.gateway.json_codec import Message
from etcdpy.v3.gateway.key_values import event_parts
from etcdpy.v3.gateway.responses import SLICE_BYTES, next_slice
from etcdpy.v3.rpc.call import Session, SharedEvents
from etcdpy.v3.schema.kinds import Fields


class Deliver(Protocol):
    async def __call__(self, pieces: Sequence[bytes], /) -> None:
        """Sends one message, and waits until the client can take more."""


class Outbox:
    """Implements `Sink`. `error` is that with which the stream has ended."""

    def __init__(self, codec: Message) -> None:
        self._codec = codec
        self._waiting: deque[Fields] = deque()
        self._news = asyncio.Event()
        self._is_empty = asyncio.Event()
        self._is_empty.set()
        self._has_ended = False
        self.error: RequestError | None = None
        self.wants_requests = asyncio.Event()
        self.wants_requests.set()

    def send(self, response: Fields) -> None:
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

    async def pass_on(self, deliver: Deliver) -> None:
        """Returns at the end of the stream. Its error is the last message."""
        while await self.has_response():
            await deliver(await self._encoded(self._waiting[0]))
            self._waiting.popleft()
            if not self._waiting:
                self._is_empty.set()
        if self.error is not None:
            await deliver([responses.stream_error(self.error.kind).body])

    async def _encoded(self, response: Fields) -> list[bytes]:
        events: SharedEvents | None = response.get("events")
        text = self._codec.encode(response if events is None else {**response, "events": None})
        if events is None:
            return [f'{{"result":{text}}}'.encode("utf-8", "surrogateescape")]
        if "json" not in events.encoded:
            events.encoded["json"] = _EventSlices(events)
        return [f'{{"result":{text[:-1]},"events":['.encode(), *await events.encoded["json"].all(), b"]}}"]


class _EventSlices:
    """All streams that wait for these events work on the same encoding."""

    def __init__(self, events: SharedEvents) -> None:
        self._parts = event_parts(events.records, events.previous)
        self._slices: list[bytes] = []
        self._is_complete = False
        self._turn = asyncio.Lock()

    async def all(self) -> list[bytes]:
        if not self._is_complete:
            async with self._turn:
                while not self._is_complete:
                    self._slices.append(next_slice(self._parts))
                    self._is_complete = len(self._slices[-1]) < SLICE_BYTES
                    if not self._is_complete:
                        await asyncio.sleep(0)
        return self._slices


class ChunkedStream:
    """Implements `Stream`. Each message is one line and one chunk, because some clients parse each chunk."""

    headers = responses.STREAM_HEADERS

    def __init__(self, outbox: Outbox, session: Session) -> None:
        self._outbox = outbox
        self._session = session

    async def send(self, client: Client, framing: Framing) -> bool:
        async def deliver(pieces: Sequence[bytes]) -> None:
            size = sum(map(len, pieces)) + 1
            if size <= SLICE_BYTES:
                client.write(chunk(b"".join([*pieces, b"\n"]), framing))
            else:
                client.write(b"%x\r\n" % size if framing.version else b"")
                for piece in pieces:
                    client.write(piece)
                    await client.drained()
                    await asyncio.sleep(0)
                client.write(b"\n\r\n" if framing.version else b"\n")
            await client.drained()

        try:
            await self._outbox.pass_on(deliver)
        finally:
            self._session.close()
        client.write(last_chunk(framing))
        return True
