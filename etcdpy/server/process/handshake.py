"""The TLS handshake of one accepted connection (docs/decisions/0013-tls-handshakes-in-a-thread.md).

A `Handshake` is the socket's first protocol, and moves bytes between the socket and `HandshakeThread`:

    during the handshake:  socket <-> Handshake <-> OpenSSL, in the thread
    afterwards:            socket <-> TlsLayer and OpenSSL <-> the port's protocol

OpenSSL's buffers have no lock. So during a step, the event loop must not touch them.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from typing import Final, cast

from cluster.tls.contexts import HANDSHAKE_SECONDS, ProtocolFactory, Tls
from cluster.tls.takeover import ServerConnection
from etcdpy.server.process.handshake_queue import HandshakeQueue
from etcdpy.server.process.handshake_thread import HandshakeThread, Outcome
from etcdpy.server.process.system import has_hung_up
from etcdpy.server.process.tls_layer import TlsLayer

READ_BYTES: Final = 16 << 10
"""The most that is read for one step. The rest waits in the kernel."""
ALERT_SECONDS: Final = 0.1
"""A refused client's data is dropped for so long. Closing a socket with unread data resets it, and the client might see
that instead of the alert."""


class Handshake(asyncio.BufferedProtocol):
    def __init__(self, client: socket.socket, tls: Tls, queue: HandshakeQueue, thread: HandshakeThread) -> None:
        """Raises OSError if the client has left."""
        self._client, self._tls, self._queue, self._thread = client, tls, queue, thread
        self._remote, self._local = client.getpeername(), client.getsockname()
        self._address = str(self._remote[0]) if isinstance(self._remote, tuple) else ""
        self._buffer = bytearray()
        self._unread = b""
        self._transport: asyncio.Transport | None = None
        self._connection: ServerConnection | None = None
        self._has_turn = self._is_in_thread = self._needs_data = self._is_refused = False
        self._ended = asyncio.Event()  # the handshake is complete, or the connection is lost

    async def run(self, protocol: ProtocolFactory) -> None:
        """Gives the connection to `protocol`, or closes it and logs the reason. Raises OSError if the client has left
        before its turn."""
        turn = asyncio.get_running_loop().create_future()
        self._queue.add(self._address, lambda: self._take_first_turn(turn), has_begun=False)
        is_connected = False
        try:
            await turn
            if has_hung_up(self._client):  # clients that retry would keep the thread busy with closed connections
                raise ConnectionResetError("the client has given up waiting")
            self._unread, self._buffer = self._client.recv(READ_BYTES), bytearray(READ_BYTES)
            is_connected = await self._connect(protocol)
        finally:
            if self._transport is None:
                self._client.close()
            elif not is_connected:
                self._transport.abort()
            # uvloop's transport keeps its first protocol, also if its creation is cancelled.
            self._transport, self._connection, self._unread, self._buffer = None, None, b"", bytearray()
            if not self._is_in_thread:
                self._end_turn()

    async def _connect(self, protocol: ProtocolFactory) -> bool:
        loop = asyncio.get_running_loop()
        transport, _ = await loop.connect_accepted_socket(lambda: self, self._client)
        wrapped = self._tls.accepting().wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True)
        connection = self._connection = cast(ServerConnection, wrapped)
        if self._step():
            timer = loop.call_later(HANDSHAKE_SECONDS, self._time_out, transport)
            try:
                await self._ended.wait()
            finally:
                timer.cancel()
        if transport.is_closing():
            self._refuse("the client left during the handshake (it may not trust our certificate)")
            return False
        TlsLayer(transport, connection).start(self._tls.guard(protocol)(), self._unread)
        return True

    def _time_out(self, transport: asyncio.Transport) -> None:
        self._refuse(f"no complete handshake within {HANDSHAKE_SECONDS:g} s")
        transport.abort()

    def _refuse(self, reason: str) -> None:
        if not self._is_refused:
            self._is_refused = True
            self._tls.refusals.add(self._remote, self._local, reason)

    # The steps. Each has one turn of the queue.

    def _take_first_turn(self, turn: asyncio.Future[None]) -> bool:
        if not turn.cancelled():
            self._has_turn = True
            turn.set_result(None)
        return self._has_turn

    def _step(self) -> bool:
        if self._connection is None or self._transport is None or self._transport.is_closing():
            return False
        self._transport.pause_reading()
        self._connection.incoming.write(self._unread)
        self._unread, self._has_turn, self._is_in_thread = b"", True, True
        self._thread.step(self._connection, self._stepped)
        return True

    def _stepped(self, outcome: Outcome) -> None:
        self._is_in_thread = False
        self._end_turn()
        transport, connection = self._transport, self._connection
        if transport is None or connection is None or transport.is_closing():
            return
        transport.write(connection.outgoing.read())
        if outcome is True:
            self._ended.set()
        else:
            transport.resume_reading()
            if outcome is False:
                self._needs_data = True
                self._ask_for_turn()
            else:
                self._refuse(outcome)
                asyncio.get_running_loop().call_later(ALERT_SECONDS, transport.abort)

    def _ask_for_turn(self) -> None:
        if self._unread and self._transport is not None:
            self._transport.pause_reading()
            if self._needs_data:
                self._needs_data = False
                self._queue.add(self._address, self._step, has_begun=True)

    def _end_turn(self) -> None:
        if self._has_turn:
            self._has_turn = False
            self._queue.release()

    # What the event loop calls.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's is no subclass of it

    def get_buffer(self, sizehint: int) -> bytearray:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if not self._is_refused:
            self._unread += self._buffer[:nbytes]
            self._ask_for_turn()

    def connection_lost(self, exc: Exception | None) -> None:
        self._ended.set()
