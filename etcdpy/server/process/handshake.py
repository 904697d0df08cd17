"""The TLS handshake of one accepted connection (docs/decisions/0013-tls-handshakes-in-a-thread.md).

The event loop's TLS layer is the fastest for data, but would compute the handshake in the loop. So a `Handshake` lets
`start_tls` create that layer, takes its place as the socket's protocol, and moves the handshake's bytes between the
socket and `HandshakeThread`. Then it gives the socket back, and the layer finds a complete handshake:

    during the handshake:  socket <-> Handshake <-> OpenSSL, in the thread
    afterwards:            socket <-> the loop's TLS layer and OpenSSL <-> the port's protocol

OpenSSL's buffers have no lock. So during a step, nothing may reach the layer, not even the end of the connection.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Final, cast

from cluster.tls.contexts import HANDSHAKE_SECONDS, SHUTDOWN_SECONDS, ProtocolFactory, Tls
from cluster.tls.takeover import ServerConnection, takers
from etcdpy.server.process.handshake_queue import HandshakeQueue
from etcdpy.server.process.handshake_thread import HandshakeThread, Outcome
from etcdpy.server.process.system import has_hung_up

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
        self._layer: asyncio.BufferedProtocol | None = None
        self._connection: ServerConnection | None = None
        self._has_turn = self._is_in_thread = self._needs_data = self._is_refused = False
        self._lost_by: type[OSError] | None = None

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
            if not self._is_in_thread:
                self._transport = None  # a cycle: uvloop's keeps its protocol if its creation is cancelled
                self._end_turn()

    async def _connect(self, protocol: ProtocolFactory) -> bool:
        loop, guard = asyncio.get_running_loop(), self._tls.guard(protocol)()
        taker: list[Callable[[ServerConnection], None]] = [self._take_over]
        takers.set(taker)
        try:
            transport, _ = await loop.connect_accepted_socket(lambda: self, self._client)
            if transport.is_closing():
                raise ConnectionResetError("the client has left")
            encrypted = await loop.start_tls(
                transport,
                guard,
                self._tls.accepting(),
                server_side=True,
                ssl_handshake_timeout=HANDSHAKE_SECONDS,
                ssl_shutdown_timeout=SHUTDOWN_SECONDS,
            )
        except ConnectionAbortedError:
            self._refuse(f"no complete handshake within {HANDSHAKE_SECONDS:g} s")
            return False
        except ConnectionError:
            self._refuse("the client left during the handshake (it may not trust our certificate)")
            return False
        finally:
            taker.clear()
        if encrypted is None or transport.is_closing():
            return False
        transport.resume_reading()
        guard.connection_made(encrypted)
        if self._unread and not transport.is_closing():
            _feed(cast(asyncio.BufferedProtocol, transport.get_protocol()), self._unread)
        return True

    def _take_over(self, connection: ServerConnection) -> None:
        """The layer calls this when it begins the handshake, and looks into the buffers once more afterwards."""
        assert self._transport is not None
        self._connection, self._layer = connection, cast(asyncio.BufferedProtocol, self._transport.get_protocol())
        self._transport.set_protocol(self)
        asyncio.get_running_loop().call_soon(self._take_first_step)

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

    def _take_first_step(self) -> None:
        if not self._step():
            self._end_turn()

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
        transport, connection, layer = self._transport, self._connection, self._layer
        assert transport is not None
        assert connection is not None
        assert layer is not None
        if transport.is_closing():
            self._report_loss()
        elif outcome is True:
            # The first request may have come with the handshake. It must wait for the checks of the certificate.
            self._unread = connection.incoming.read() + self._unread
            self._connection = self._layer = None
            transport.set_protocol(layer)
            _feed(layer, b"")
        else:
            transport.write(connection.outgoing.read())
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

    def _report_loss(self) -> None:
        """This ends `start_tls`."""
        if self._layer is not None and self._lost_by is not None and not self._is_in_thread:
            layer, self._layer, self._connection = self._layer, None, None
            layer.connection_lost(self._lost_by())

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
        is_late = isinstance(exc, ConnectionAbortedError)
        self._lost_by = ConnectionAbortedError if is_late else ConnectionResetError
        self._report_loss()


def _feed(layer: asyncio.BufferedProtocol, data: bytes) -> None:
    """Does what a transport does with data from its socket."""
    memoryview(layer.get_buffer(len(data)))[: len(data)] = data
    layer.buffer_updated(len(data))
