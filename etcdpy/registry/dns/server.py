"""The ports of the DNS server. Each address has one for UDP and one for TCP."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeVar

from etcdpy.registry.dns.address import Address
from etcdpy.registry.dns.client_limit import ClientLimit
from etcdpy.registry.dns.forwarding import Forwarder
from etcdpy.registry.dns.query import NOTHING, PLAIN_UDP_BYTES, REFUSED, UDP_BYTES
from etcdpy.registry.dns.responder import Later, Outside, Responder
from etcdpy.registry.dns.scope import Scope
from etcdpy.registry.dns.wire import TCP_BYTES

BURST: Final = 100
"""After this number of packets, the other ports have a turn."""

BUFFER_BYTES: Final = 4 << 20
"""The kernel keeps packets here while the server is busy with something else."""

IDLE_SECONDS: Final = 30.0
CONNECTIONS: Final = 1_000
"""With more TCP connections, the server closes the one that was idle for the longest time."""

WAITING: Final = 1_000
"""The largest number of queries that wait until their clients are known. Clients repeat the others."""

ANCILLARY_BYTES: Final = 64
IP_PKTINFO: Final = 8
"""The module `socket` has only the name of the option for IPv6."""

Client = TypeVar("Client")


class Server:
    def __init__(
        self,
        responder: Responder,
        forwarder: Forwarder | None,
        limit: ClientLimit | None,
        forwards_for: Callable[[str], bool] = lambda _: True,
        scope_of: Callable[[str], Scope | None] | None = None,
        identify: Callable[[str], asyncio.Future[None] | None] | None = None,
    ) -> None:
        """`forwards_for` gets a client's address. The others get only the names of the domain. `scope_of` gives a
        client's Compose project, which is certain after the future from `identify`, if any."""
        self.queries = 0
        """The number of packets that have arrived. The next two count some of them."""
        self.forwarded = 0
        self.limited = 0
        self._respond = responder.respond
        self._respond_in = responder.respond_in
        self._depends_on_client = responder.depends_on_client
        self._scope_of = scope_of
        self._identify = identify
        self._waiting = 0
        self._resume = responder.resume
        self._forwarder = forwarder
        self._forwards_for = forwards_for
        self._limit = limit
        self._udp_ports: list[socket.socket] = []
        self._tcp_ports: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self._connections: dict[asyncio.StreamWriter, None] = {}
        """The one that was idle for the longest time comes first."""

    async def listen(self, address: Address) -> None:
        """Raises OSError if the address or the port can't be used."""
        udp, tcp = _bound(address, socket.SOCK_DGRAM), _bound(address, socket.SOCK_STREAM)
        port = _AnyAddress(udp) if address.is_any else udp
        asyncio.get_running_loop().add_reader(udp, self._receive, port)
        self._udp_ports.append(udp)
        self._tcp_ports.append(await asyncio.start_server(self._connected, sock=tcp))

    def close(self) -> None:
        for udp in self._udp_ports:
            asyncio.get_running_loop().remove_reader(udp)
            udp.close()
        for tcp in self._tcp_ports:
            tcp.close()

    def _receive(self, port: socket.socket | _AnyAddress) -> None:
        """Reads until there are no more packets, because an event of the loop takes longer than an answer."""

        def send(response: bytes, client: Any) -> None:
            try:
                port.sendto(response, client)
            except OSError:
                return  # the client's address is invalid, or the network is busy

        for _ in range(BURST):
            try:
                packet, client = port.recvfrom(UDP_BYTES)
            except BlockingIOError:
                return
            self._answer(packet, client[0], PLAIN_UDP_BYTES, send, client)

    def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """If `start_server` made the task, Python 3.12 would log its cancellation as an error."""
        task = asyncio.create_task(self._serve(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answers the queries of a connection. Each has its length in front."""
        host = writer.get_extra_info("peername")[0]
        if len(self._connections) >= CONNECTIONS:
            idlest = next(iter(self._connections))
            del self._connections[idlest]
            _abort(idlest)
        try:
            while True:
                self._connections.pop(writer, None)
                self._connections[writer] = None
                async with asyncio.timeout(IDLE_SECONDS):
                    await writer.drain()
                    packet = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
                self._answer(packet, host, TCP_BYTES, _send_with_length, writer)
                await asyncio.sleep(0)  # other clients have a turn, however many queries this one has sent
        except (OSError, EOFError):
            await _close(writer)
        finally:
            _abort(writer)
            self._connections.pop(writer, None)

    def _answer(
        self, packet: bytes, host: str, limit: int, send: Callable[[bytes, Client], None], client: Client
    ) -> None:
        self.queries += 1
        if self._limit is not None and not self._limit.allows(host):
            self.limited += 1
            return
        if self._identify and self._depends_on_client(packet) and (known := self._identify(host)):
            self._reply_after(known, partial(self._reply, packet, host, limit, send, client))
        else:
            self._reply(packet, host, limit, send, client)

    def _reply(
        self, packet: bytes, host: str, limit: int, send: Callable[[bytes, Client], None], client: Client
    ) -> None:
        scope = self._scope_of(host) if self._scope_of else None
        response = self._respond_in(scope, packet, limit) if scope else self._respond(packet, limit)
        if isinstance(response, bytes):
            send(response, client)
        elif isinstance(response, Outside) and response.alias is None and not self._forwards_for(host):
            send(response.query.respond(NOTHING, REFUSED, 0, limit), client)
        elif response is not None:
            self._complete(response, limit, lambda response: send(response, client))

    def _reply_after(self, known: asyncio.Future[None], reply: Callable[[], None]) -> None:
        def answer(_: object) -> None:
            self._waiting -= 1
            if not known.cancelled():
                reply()

        if self._waiting < WAITING:
            self._waiting += 1
            known.add_done_callback(answer)

    def _complete(self, response: bytes | Outside | Later, limit: int, send: Callable[[bytes], None]) -> None:
        if isinstance(response, bytes):
            send(response)
        elif isinstance(response, Later):
            response.read.add_done_callback(lambda _: self._complete(self._resume(response, limit), limit, send))
        elif self._forwarder is not None:
            self.forwarded += 1
            self._forwarder.forward(response, limit, send)


class _AnyAddress:
    """A UDP port on all addresses of this host. It answers from the address to which the client has sent its query,
    because clients ignore answers from others."""

    def __init__(self, port: socket.socket) -> None:
        self._port = port
        if port.family == socket.AF_INET:
            port.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        else:
            port.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)

    def recvfrom(self, size: int) -> tuple[bytes, tuple[str, Any, Any]]:
        packet, destination, _, client = self._port.recvmsg(size, ANCILLARY_BYTES)
        return packet, (client[0], client, destination)

    def sendto(self, response: bytes, client: tuple[str, Any, Any]) -> None:
        _, address, destination = client
        self._port.sendmsg([response], destination, 0, address)


def _bound(address: Address, kind: socket.SocketKind) -> socket.socket:
    port = socket.socket(address.family, kind)
    port.setblocking(False)
    if kind == socket.SOCK_STREAM:
        port.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    else:
        port.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    if address.family == socket.AF_INET6:
        port.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    port.bind(address)
    return port


def _send_with_length(response: bytes, writer: asyncio.StreamWriter) -> None:
    writer.write(len(response).to_bytes(2) + response)


async def _close(writer: asyncio.StreamWriter) -> None:
    """Sends the last answers, if the client reads them in time."""
    writer.close()
    with suppress(OSError):
        async with asyncio.timeout(IDLE_SECONDS):
            await writer.wait_closed()


def _abort(writer: asyncio.StreamWriter) -> None:
    """Closes at once. `abort` alone raises an error if asyncio has closed the connection after its last write."""
    writer.close()
    if writer.transport.get_write_buffer_size():
        writer.transport.abort()
