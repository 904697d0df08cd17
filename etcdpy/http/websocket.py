"""Websockets (RFC 6455). aiohttp does the handshake and reads the frames. This module writes the data frames, so that a
large message can be sent in fragments, with backpressure."""

from __future__ import annotations

import struct
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Final, NamedTuple

from aiohttp import WSMsgType, web

from cluster.errors import without_frames
from etcdpy.http.connection import Exchange, connection_of
from etcdpy.http.request import BadRequest, Request
from etcdpy.http.stream import write_in_turns

FRAME_BYTES: Final = 128 << 10
CLOSE_SECONDS: Final = 1.0
_FINAL: Final = 0x80


class WebSocket:
    """`client` takes the frames."""

    def __init__(self, response: web.WebSocketResponse, exchange: Exchange) -> None:
        self._response = response
        self.client = exchange

    async def receive(self) -> bytes | None:
        """The next message, or None at the end of the connection."""
        while True:
            await self.client.work.turn()  # a client may have sent thousands
            await self.client.drained()
            message = await self._response.receive()
            if message.type == WSMsgType.PING:
                self.client.write(_frame(_FINAL | WSMsgType.PONG, bytes(message.data)))
            elif message.type == WSMsgType.TEXT:
                return str(message.data).encode()
            elif message.type != WSMsgType.PONG:
                return bytes(message.data) if message.type == WSMsgType.BINARY else None

    async def send(self, pieces: Iterable[bytes]) -> None:
        """Sends one text message, and waits until the client can take more."""
        await write_in_turns(self.client.work, self.client, fragments(pieces))


def text_frame(text: bytes) -> bytes:
    return _frame(_FINAL | WSMsgType.TEXT, text)


def fragments(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """The frames of one text message."""
    kind, frame = WSMsgType.TEXT, b""
    for piece in pieces:
        if len(frame) >= FRAME_BYTES:
            yield _frame(kind, frame)
            kind, frame = WSMsgType.CONTINUATION, b""
        frame += piece
    yield _frame(_FINAL | kind, frame)


class WebSocketHandler(NamedTuple):
    """`protocols` are the subprotocols that it accepts. A message above `max_bytes` ends the connection."""

    serve: Callable[[Request, WebSocket], Awaitable[None]]
    protocols: tuple[str, ...]
    max_bytes: int

    async def run(self, raw: web.BaseRequest, request: Request, exchange: Exchange) -> web.StreamResponse:
        response = web.WebSocketResponse(
            timeout=CLOSE_SECONDS, autoping=False, protocols=self.protocols, compress=False, max_msg_size=self.max_bytes
        )
        if raw.body_exists or not response.can_prepare(raw):
            raise BadRequest("400 Bad Request: invalid websocket handshake")
        await response.prepare(raw)
        connection_of(raw).websocket_begins()
        try:
            await self.serve(request, WebSocket(response, exchange))
            await response.close()
        finally:
            if (error := response.exception()) is not None:
                without_frames(error)
        return response


def wants_websocket(request: web.BaseRequest) -> bool:
    return request.method == "GET" and request.headers.get("Upgrade", "").strip().lower() == "websocket"


def _frame(first: int, payload: bytes) -> bytes:
    size = len(payload)
    if size < 126:
        return struct.pack(">BB", first, size) + payload
    return (
        struct.pack(">BBH", first, 126, size) if size < 1 << 16 else struct.pack(">BBQ", first, 127, size)
    ) + payload
