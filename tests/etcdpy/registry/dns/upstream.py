"""Another DNS server, which does what a test wants."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any, TypeAlias

import dns.flags
import dns.message
import dns.rcode
import dns.rrset

from etcdpy.registry.dns.address import Address
from tests.support.ports import free_port
from tests.support.servers import TcpServer, UdpServer

Reply: TypeAlias = Callable[[dns.message.Message], list[bytes]]


class Upstream:
    """`reply` returns the packets that answer a query."""

    def __init__(self, address: Address, reply: Reply) -> None:
        self.address = address
        self.reply = reply
        self.queries: list[dns.message.Message] = []
        self.ports: list[int] = []
        self.used_tcp = False
        self.missing_bytes = 0
        """With TCP, it announces this many bytes more than it sends."""

    def handle_udp(self, packet: bytes, client: Any) -> list[bytes]:
        self.ports.append(client[1])
        return self._answer(packet)

    def handle_tcp(self, connection: Any) -> None:
        self.used_tcp = True
        with connection.makefile("rb") as stream:
            packet = stream.read(int.from_bytes(stream.read(2)))
        if packet:
            for response in self._answer(packet):
                connection.sendall((len(response) + self.missing_bytes).to_bytes(2) + response)

    def _answer(self, packet: bytes) -> list[bytes]:
        self.queries.append(dns.message.from_wire(packet))
        return self.reply(self.queries[-1])


@contextlib.contextmanager
def upstream(reply: Reply) -> Iterator[Upstream]:
    server = Upstream(Address("127.0.0.1", free_port()), reply)
    with UdpServer(server.handle_udp, server.address), TcpServer(server.handle_tcp, server.address):
        yield server


def found(query: dns.message.Message, *records: str) -> bytes:
    """A response with these records. Each begins with its type: `A 192.0.2.1`."""
    response = dns.message.make_response(query, recursion_available=True)
    name = query.question[0].name
    for record in records:
        kind, _, data = record.partition(" ")
        response.answer.append(dns.rrset.from_text(name, 300, "IN", kind, data))
        if kind == "CNAME":
            name = response.answer[-1][0].target
    return response.to_wire()


def failure(query: dns.message.Message, code: dns.rcode.Rcode) -> bytes:
    response = dns.message.make_response(query, recursion_available=True)
    response.set_rcode(code)
    return response.to_wire()


def truncated(query: dns.message.Message) -> bytes:
    response = dns.message.make_response(query)
    response.flags |= dns.flags.TC
    return response.to_wire()
