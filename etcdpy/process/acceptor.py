"""Accepts the connections of all ports.

Silent connections are closed (see `silent`), and some descriptors are left for files (see `descriptors`). One address
can serve HTTP and HTTPS, as in etcd: a connection's first byte tells which it is.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from functools import partial

from cluster.tls.contexts import HANDSHAKE_SECONDS, SHUTDOWN_SECONDS, ProtocolFactory, Tls
from etcdpy.golang.url import Url
from etcdpy.process.descriptors import limit
from etcdpy.process.silent import FirstByte, SilentConnections

BACKLOG = 1024
ACCEPTED_PER_TURN = 64
RETRY_SECONDS = 0.1
KEEP_ALIVE_SECONDS = 30
TLS_HANDSHAKE = b"\x16"
"""The first byte of a TLS connection: the type of its first record."""


class Acceptor:
    """The listening sockets of one member. Call `listen` for each URL, then `start`."""

    def __init__(self) -> None:
        self._ports: dict[tuple[str, int], _Port] = {}
        self._silent = SilentConnections(limit() // 4)

    async def listen(self, url: Url, protocol: ProtocolFactory, tls: Tls | None, descriptors: int) -> None:
        """`tls` is used for https only. An address that has a port already serves this URL, too. `descriptors`:
        connections whose descriptor is not below this limit are refused. Raises OSError if the address can't be had."""
        port = self._ports.get((url.host, url.port))
        if port is None:
            port = _Port(await _bound(url), protocol, descriptors, self._silent)
            self._ports[url.host, url.port] = port
        if url.is_tls:
            port.tls = tls
        else:
            port.is_plain = True

    async def start(self) -> None:
        for port in self._ports.values():
            await port.start()

    def close(self) -> None:
        """Ends the listening sockets, and the connections that have sent no request."""
        for port in self._ports.values():
            port.close()
        self._silent.close_all()


class _Port:
    """A listening socket that serves plain HTTP, TLS or both."""

    def __init__(
        self, listening: socket.socket, protocol: ProtocolFactory, descriptors: int, silent: SilentConnections
    ) -> None:
        self.tls: Tls | None = None
        self.is_plain = False
        self._listening = listening
        self._protocol = protocol
        self._silent_protocol: ProtocolFactory = lambda: FirstByte(protocol, silent, descriptors)
        self._descriptors = descriptors
        self._silent = silent
        self._server: asyncio.Server | None = None
        self._connecting: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        """The event loop's server accepts faster than we do. But it would begin every connection with TLS, or none."""
        if self.tls is None:
            loop = asyncio.get_running_loop()
            self._server = await loop.create_server(self._silent_protocol, sock=self._listening, backlog=BACKLOG)
        else:
            self._accept_later()

    def close(self) -> None:
        if self._server is not None:
            self._server.close()
            return
        asyncio.get_running_loop().remove_reader(self._listening)
        self._listening.close()
        for task in self._connecting:
            task.get_loop().call_soon(task.cancel)  # a task that never began would not close its socket

    def _accept_later(self) -> None:
        if self._listening.fileno() >= 0:  # else it was closed
            asyncio.get_running_loop().add_reader(self._listening, self._accept)

    def _accept(self) -> None:
        for _ in range(ACCEPTED_PER_TURN):
            try:
                client, _ = self._listening.accept()
            except (BlockingIOError, ConnectionError):
                return
            except OSError:  # there is no descriptor left
                loop = asyncio.get_running_loop()
                loop.remove_reader(self._listening)
                loop.call_later(RETRY_SECONDS, self._accept_later)
                return
            if client.fileno() >= self._descriptors:
                client.close()
                continue
            client.setblocking(False)
            self._peek(client)

    def _peek(self, client: socket.socket) -> None:
        """Connects the client when its first byte is there, and leaves the byte in the socket. A silent connection has
        no task, because it must give up its descriptor at once when a newer one needs room."""
        loop = asyncio.get_running_loop()
        loop.remove_reader(client)
        self._silent.discard(client)
        try:
            first_byte = client.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            loop.add_reader(client, self._peek, client)
            self._silent.add(client, partial(_close_silent, client))
        except OSError:  # the client left
            client.close()
        else:
            task = loop.create_task(self._connect(client, first_byte))
            self._connecting.add(task)
            task.add_done_callback(self._connecting.discard)

    async def _connect(self, client: socket.socket, first_byte: bytes) -> None:
        connect = asyncio.get_running_loop().connect_accepted_socket
        with contextlib.suppress(OSError):  # the client left, or its handshake failed
            if self.tls is None or (self.is_plain and first_byte != TLS_HANDSHAKE):
                await connect(self._protocol, client)
                return
            await connect(
                self.tls.guard(self._silent_protocol),
                client,
                ssl=self.tls.listening,
                ssl_handshake_timeout=HANDSHAKE_SECONDS,
                ssl_shutdown_timeout=SHUTDOWN_SECONDS,
            )


def _close_silent(client: socket.socket) -> None:
    asyncio.get_running_loop().remove_reader(client)
    client.close()


async def _bound(url: Url) -> socket.socket:
    """Where several addresses stand behind a name, the first IPv4 one is meant, as in Go's net.Listen."""
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(url.host, url.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    family, _, _, _, address = next((info for info in found if info[0] == socket.AF_INET), found[0])
    listening = socket.create_server(address, family=family, backlog=BACKLOG)
    listening.setblocking(False)
    # TCP keep-alive detects clients that disappear, as in etcd; otherwise their watches would never end. Connections
    # inherit this from their listener.
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if hasattr(socket, "TCP_KEEPIDLE"):  # Linux
        listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEP_ALIVE_SECONDS)
        listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEP_ALIVE_SECONDS)
    return listening
