"""Accepts the connections of all ports.

Silent connections are closed (see `silent`), and some descriptors are left for files (see `descriptors`). One address
can serve HTTP and HTTPS, as in etcd: a connection's first byte tells which it is. A client that uses the wrong one is
told so, and the log has each refused handshake.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from functools import partial

from cluster.tls.contexts import MAX_REFUSED_LOGGED, ProtocolFactory, Tls
from cluster.tls.refusals import RefusalLog
from etcdpy.base.golang.url import Url
from etcdpy.server.process.descriptor_limit import DescriptorLimit
from etcdpy.server.process.descriptors import limit
from etcdpy.server.process.handshake import Handshake
from etcdpy.server.process.handshake_queue import HandshakeQueue
from etcdpy.server.process.handshake_thread import HandshakeThread
from etcdpy.server.process.listening import BACKLOG, Address, Listening, address_of, bind, other_wildcard
from etcdpy.server.process.silent import FirstByte, SilentConnections

ACCEPTED_PER_TURN = 64
RETRY_SECONDS = 0.1
TLS_HANDSHAKE = b"\x16"
"""The first byte of a TLS connection: the type of its first record."""


def _bad_request(text: bytes) -> bytes:
    head = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n"
    return b"%sContent-Length: %d\r\n\r\n%s" % (head, len(text), text)


_USE_TLS = _bad_request(b"Client sent an HTTP request to an HTTPS server.\n")  # the words of Go's server
_USE_NO_TLS = _bad_request(b"Client sent an HTTPS request to an HTTP server.\n")


class Acceptor:
    """The listening sockets of one member. Call `listen` for each URL, then `start`."""

    def __init__(self, reuse_port: bool = False) -> None:
        self._reuse_port = reuse_port
        self._ports: dict[tuple[Address, ProtocolFactory], _Port] = {}
        self._silent = SilentConnections(limit() // 4)
        self._thread = HandshakeThread()
        self._limits: dict[ProtocolFactory, DescriptorLimit] = {}

    async def listen(
        self, url: Url, protocol: ProtocolFactory, tls: Tls | None, descriptors: int, reserve: int = 0
    ) -> None:
        """`tls` is used for https only. URLs with the same address and protocol share a socket. `descriptors`:
        connections whose descriptor is not below this limit are refused, except for a `reserve` of them, which all URLs
        of the protocol share. Raises OSError if the address can't be had."""
        address = await address_of(url)
        port = self._ports.get((address, protocol))
        if port is None:
            shared = self._limits.setdefault(protocol, DescriptorLimit(descriptors, reserve))
            port = _Port(bind(address, self._reuse_port), protocol, shared, self._silent, self._thread)
            self._ports[address, protocol] = port
        if url.is_tls:
            port.tls = tls
        else:
            port.is_plain = True

    async def start(self) -> None:
        """May be called again after further calls of `listen`. Raises OSError."""
        for (_, protocol), port in list(self._ports.items()):
            if other := other_wildcard(port.bound, (address for address, _ in self._ports)):
                self._ports[other, protocol] = port.copy_for(bind(other, self._reuse_port))
        for port in self._ports.values():
            await port.start()

    def close(self) -> None:
        """Ends the listening sockets, and the connections that have sent no request."""
        for port in self._ports.values():
            port.close()
        self._silent.close_all()
        self._thread.close()


class _Port:
    """A listening socket that serves plain HTTP, TLS or both."""

    def __init__(
        self,
        bound: Listening,
        protocol: ProtocolFactory,
        descriptors: DescriptorLimit,
        silent: SilentConnections,
        thread: HandshakeThread,
    ) -> None:
        self.tls: Tls | None = None
        self.is_plain = False
        self.bound = bound
        self._listening = bound.socket
        self._protocol = protocol
        self._silent_protocol = partial(FirstByte, protocol, silent, descriptors)
        self._refusals = RefusalLog(MAX_REFUSED_LOGGED)
        self._descriptors = descriptors
        self._silent = silent
        self._thread = thread
        self._queue = HandshakeQueue()  # of this port alone, so that peers never wait behind a flood of clients
        self._server: asyncio.Server | None = None
        self._connecting: set[asyncio.Task[None]] = set()

    def copy_for(self, bound: Listening) -> _Port:
        port = _Port(bound, self._protocol, self._descriptors, self._silent, self._thread)
        port.tls, port.is_plain = self.tls, self.is_plain
        return port

    async def start(self) -> None:
        """The event loop's server accepts faster than we do. But it would begin every connection with TLS, or none."""
        if self._server is not None:
            return
        if self.tls is None:
            loop = asyncio.get_running_loop()
            protocol = partial(self._silent_protocol, self._refuses_tls)
            create = loop.create_unix_server if self._listening.family == socket.AF_UNIX else loop.create_server
            self._server = await create(protocol, sock=self._listening, backlog=BACKLOG)
        else:
            self._thread.start()
            self._accept_later()

    def close(self) -> None:
        self.bound.remove_file()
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
            if not self._descriptors.admits(client.fileno()):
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
            self._silent.add(client, partial(_close_silent, client), client.fileno())
        except OSError:  # the client left
            client.close()
        else:
            task = loop.create_task(self._connect(client, first_byte))
            self._connecting.add(task)
            task.add_done_callback(self._connecting.discard)

    async def _connect(self, client: socket.socket, first_byte: bytes) -> None:
        if not first_byte:  # a check whether the port is open
            client.close()
            return
        connect = asyncio.get_running_loop().connect_accepted_socket
        with contextlib.suppress(OSError):  # the client left
            if self.tls is None or (self.is_plain and first_byte != TLS_HANDSHAKE):
                await connect(self._protocol, client)
            elif first_byte.isupper():  # an HTTP method
                await connect(partial(self._silent_protocol, self._refuses_http), client)
            else:
                await self._shake_hands(client, self.tls)

    async def _shake_hands(self, client: socket.socket, tls: Tls) -> None:
        try:
            handshake = Handshake(client, tls, self._queue, self._thread)
        except OSError:
            client.close()
            raise
        await handshake.run(self._silent_protocol)

    def _refuses_tls(self, transport: asyncio.Transport, data: bytes) -> bool:
        if not data.startswith(TLS_HANDSHAKE):
            return False
        self._refuse(transport, _USE_NO_TLS, "TLS handshake on a port for plain HTTP: use http://")
        return True

    def _refuses_http(self, transport: asyncio.Transport, data: bytes) -> bool:
        self._refuse(transport, _USE_TLS, "plain HTTP request on a port for TLS: use https://")
        return True

    def _refuse(self, transport: asyncio.Transport, response: bytes, reason: str) -> None:
        self._refusals.add(transport.get_extra_info("peername"), transport.get_extra_info("sockname"), reason)
        transport.write(response)
        transport.write_eof()


def _close_silent(client: socket.socket) -> None:
    asyncio.get_running_loop().remove_reader(client)
    client.close()
