"""A gRPC server on a port that also serves HTTP/1.1: chooses the protocol of each connection."""

from __future__ import annotations

import asyncio
from typing import Final, cast

from cluster.tls.contexts import ProtocolFactory
from etcdpy.server.grpc import connection, exchange
from etcdpy.server.grpc.call import Route
from etcdpy.server.grpc.connection import Connection, Limits, Shared
from etcdpy.server.grpc.plain_stream import Port
from etcdpy.server.http.app import App
from etcdpy.server.http.direct import DirectRoutes
from etcdpy.server.http.stopping import Stoppable

PREFACE: Final = b"PRI * HTTP/2.0\r\n"
"""The first line of every HTTP/2 client."""


class Server:
    """Must be created in the running event loop."""

    def __init__(self, route: Route, limits: Limits, names_from_certificates: bool, is_ready: bool = True) -> None:
        self.shared = Shared(route, limits, names_from_certificates, is_ready)

    def connections(self) -> list[Stoppable]:
        return list(self.shared.connections)

    def beside(
        self, http1: ProtocolFactory, app: App, direct: DirectRoutes | None = None, *, has_grpc: bool = True
    ) -> ProtocolFactory:
        """A protocol factory that leaves all connections without HTTP/2's preface to `http1`. This also holds for TLS:
        a client that has chosen `h2` by ALPN begins with the preface. `app` gets the requests that are not gRPC."""
        port = Port(app, direct, exchange.Exchange, has_grpc)
        return lambda: _ByPreface(self.shared, port, http1)


class _ByPreface(asyncio.Protocol):
    """A connection's protocol until its first bytes show which one it needs."""

    def __init__(self, shared: Shared, port: Port, http1: ProtocolFactory) -> None:
        self._shared = shared
        self._port = port
        self._http1 = http1
        self._received = b""
        self._transport: asyncio.Transport
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's class is not a subclass of it

    def data_received(self, data: bytes) -> None:
        received = self._received = self._received + data
        if len(received) < len(PREFACE) and PREFACE.startswith(received):
            if self._timer is None:
                self._timer = asyncio.get_running_loop().call_later(connection.PREFACE_SECONDS, self._transport.abort)
            return
        self.connection_lost(None)  # for this protocol
        is_http2 = received.startswith(PREFACE)
        chosen = Connection(self._shared, self._port, self._transport) if is_http2 else self._http1()
        protocol = cast(asyncio.Protocol, chosen)
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(received)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
