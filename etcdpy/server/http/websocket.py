"""Websockets (RFC 6455), with the frames of the library `websockets`, which does no I/O.

A large message is sent in fragments, as fast as the client reads them."""

from __future__ import annotations

import asyncio
import base64
import binascii
import hashlib
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple, Protocol

from websockets import frames, protocol
from websockets.frames import CloseCode, Frame, Opcode

from etcdpy.base.moved import logger_name
from etcdpy.server.http.incoming import Incoming
from etcdpy.server.http.request import BadRequest, Request
from etcdpy.server.http.stream import Client, write_in_turns
from etcdpy.server.process.work import Work

FRAME_BYTES: Final = 128 << 10
STEP_BYTES: Final = 8 << 10
"""So much input is parsed in one step. It may have a thousand frames."""
CLOSE_SECONDS: Final = 1.0

INVALID_HANDSHAKE: Final = "400 Bad Request: invalid websocket handshake"

_VERSIONS: Final = ("13", "8", "7")
_KEY_SUFFIX: Final = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"

_frame_log: Final = logging.getLogger(f"{logger_name(__name__)}.frames")
_frame_log.setLevel(logging.INFO)  # at the level debug, the library logs the messages, and these have passwords


class Duplex(Client, Protocol):
    """The connection after the handshake."""

    work: Work

    async def receive(self, size: int) -> bytes:
        """At most `size` bytes, in the client's turn. Empty at the end of the input."""


class WebSocket:
    """`client` takes the frames."""

    def __init__(self, client: Duplex, max_bytes: int) -> None:
        self.client = client
        self._protocol = protocol.Protocol(protocol.SERVER, state=protocol.OPEN, max_size=max_bytes, logger=_frame_log)
        self._frames: deque[Frame] = deque()
        self._message = bytearray()
        self._is_text = False
        self._last_output = b""

    async def receive(self) -> bytes | None:
        """The next message, or None at the end of the connection."""
        while True:
            await self.client.work.turn()  # a client may have sent thousands
            await self.client.drained()
            while self._frames:
                frame = self._frames.popleft()
                self._is_text = self._is_text if frame.opcode is Opcode.CONT else frame.opcode is Opcode.TEXT
                self._message += frame.data
                if frame.fin:
                    return self._whole_message()
            if self._protocol.state is not protocol.OPEN or not await self._read():
                return None

    def _whole_message(self) -> bytes | None:
        message, self._message = bytes(self._message), bytearray()
        try:
            if self._is_text:
                message.decode()
        except UnicodeDecodeError:
            self._frames.clear()
            self._protocol.fail(CloseCode.INVALID_DATA)
            return None
        return message

    async def _read(self) -> bool:
        """Returns False at the end of the input. The library's Close waits for `close`, as no data may follow it."""
        data = await self.client.receive(STEP_BYTES)
        if data:
            self._protocol.receive_data(data)
            events = self._protocol.events_received()
            self._frames += [one for one in events if isinstance(one, Frame) and one.opcode in frames.DATA_OPCODES]
            output = b"".join(self._protocol.data_to_send())
            if self._protocol.state is not protocol.OPEN:
                self._last_output += output
            elif output:
                self.client.write(output)
        return bool(data)

    async def send(self, pieces: Iterable[bytes]) -> None:
        """Sends one text message, and waits until the client can take more."""
        await write_in_turns(self.client.work, self.client, fragments(pieces))

    async def close(self) -> None:
        """Sends Close, and gives the client a moment for its own. Otherwise, its Close would meet a reset."""
        if self._protocol.state is protocol.OPEN:
            self._protocol.send_close(CloseCode.NORMAL_CLOSURE)
        self.client.write(self._last_output + b"".join(self._protocol.data_to_send()))
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_SECONDS):
                while self._protocol.close_rcvd is None and await self._read():
                    self._frames.clear()

    def release(self) -> None:
        """The library's parser is a generator that refers back to its object, which is a reference cycle."""
        vars(self._protocol).clear()


def text_frame(text: bytes) -> bytes:
    return Frame(Opcode.TEXT, text).serialize(mask=False)


def fragments(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """The frames of one text message."""
    kind, payload = Opcode.TEXT, b""
    for piece in pieces:
        if len(payload) >= FRAME_BYTES:
            yield Frame(kind, payload, fin=False).serialize(mask=False)
            kind, payload = Opcode.CONT, b""
        payload += piece
    yield Frame(kind, payload).serialize(mask=False)


class WebSocketHandler(NamedTuple):
    """`protocols` are the subprotocols that it accepts. A message above `max_bytes` ends the connection."""

    serve: Callable[[Request, WebSocket], Awaitable[None]]
    protocols: tuple[str, ...]
    max_bytes: int


class Upgrade(NamedTuple):
    """The answer to a request for a websocket."""

    handler: WebSocketHandler
    request: Request

    def accept(self) -> bytes:
        """The response with status 101. Raises BadRequest."""
        headers = self.request.headers
        key = headers.get("Sec-WebSocket-Key", "").encode("utf-8", "surrogateescape")
        is_upgrade = _lists(headers, "connection", "upgrade")
        if not (is_upgrade and headers.get("Sec-WebSocket-Version") in _VERSIONS and _is_key(key)):
            raise BadRequest(INVALID_HANDSHAKE)
        proof = base64.b64encode(hashlib.sha1(key + _KEY_SUFFIX, usedforsecurity=False).digest()).decode()
        lines = ["HTTP/1.1 101 Switching Protocols", "Upgrade: websocket", "Connection: Upgrade"]
        lines.append(f"Sec-WebSocket-Accept: {proof}")
        offered = [name.strip() for name in headers.get("Sec-WebSocket-Protocol", "").split(",")]
        lines += [f"Sec-WebSocket-Protocol: {name}" for name in offered if name in self.handler.protocols][:1]
        return "\r\n".join([*lines, "", ""]).encode()

    async def serve(self, client: Duplex) -> None:
        socket = WebSocket(client, self.handler.max_bytes)
        try:
            await self.handler.serve(self.request, socket)
            await socket.close()
        finally:
            socket.release()


def wants_websocket(incoming: Incoming) -> bool:
    return (
        incoming.method == "GET" and "Upgrade" in incoming.headers and _lists(incoming.headers, "upgrade", "websocket")
    )


def _lists(headers: Mapping[str, str], name: str, token: str) -> bool:
    """A list may be spread over several lines, for example if a proxy adds its own."""
    values = ",".join(value for key, value in headers.items() if key.lower() == name)
    return token in [one.strip(" \t") for one in values.lower().split(",")]


def _is_key(key: bytes) -> bool:
    try:
        return len(base64.b64decode(key, validate=True)) == 16
    except binascii.Error:
        return False
