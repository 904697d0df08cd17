"""The address and the ports of a host."""

from __future__ import annotations

import errno
import socket
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from etcdpy.agent.errors import AgentError
from etcdpy.client.session import Session
from etcdpy.registry.addresses import ELSEWHERE, own_address_async
from etcdpy.registry.dns.address import Address
from etcdpy.registry.instance import with_port

CLIENT_PORT: Final = 2379
PEER_PORT: Final = 2380
AGENT_PORT: Final = 2383
"""2381 is the usual port for a member's metrics, and the example unit of the continuous backup has 2382."""


class Port(NamedTuple):
    """One that the agent or its member needs."""

    address: Address
    purpose: str
    flag: str
    """It chooses another place."""
    has_udp: bool = False


def client_url(address: str) -> str:
    return f"https://{with_port(address, CLIENT_PORT)}"


def peer_url(host: str) -> str:
    return f"https://{with_port(host, PEER_PORT)}"


def host_in(url: str) -> str:
    with suppress(ValueError):
        return urlsplit(url).hostname or ""
    return ""


def address_in(url: str) -> str:
    """Empty if the URL has no IP address: any client can add a member with any peer URL."""
    with suppress(ValueError):
        return parse_address(host_in(url))
    return ""


def parse_address(text: str) -> str:
    """Raises ValueError unless other hosts could connect to it."""
    with suppress(ValueError):
        address = ip_address(text)
        if not (address.is_unspecified or address.is_multicast or "%" in text):
            return str(address)
    raise ValueError(f"{text[:100]!r}: expected an IP address of this host, such as 10.0.0.1")


def is_own(address: str) -> bool:
    return Address(address, 0).is_own


async def first_address(other_host: str | None) -> str:
    """The one that leads to the other host, or else that of the default route."""
    session = Session([client_url(other_host or "127.0.0.1")], None, None, 1.0)
    return await own_address_async(session)


async def next_address(others: Sequence[str]) -> str | None:
    """For a host that has lost its address. None without a route: while the network is down, the only address may be
    that of Docker's bridge, and a member must not move there."""
    for other in others or ELSEWHERE:
        with suppress(OSError), socket.socket(Address(other, 0).family, socket.SOCK_DGRAM) as probe:
            probe.connect((other, CLIENT_PORT))  # sends nothing
            return await first_address(other)
    return None


def member_ports(address: str) -> list[Port]:
    purposes = {CLIENT_PORT: "the member's clients", PEER_PORT: "the member's peers", AGENT_PORT: "joining hosts"}
    return [Port(Address(address, number), purpose, "--address") for number, purpose in purposes.items()]


def require_free(ports: Sequence[Port]) -> None:
    """Raises AgentError. A host finds this out before it asks the cluster for anything. It holds all ports at once,
    because two flags may name the same one."""
    with ExitStack() as held:
        for port in ports:
            _hold(port, held)


def _hold(port: Port, held: ExitStack) -> None:
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)[: 1 + port.has_udp]:
        try:
            probe = held.enter_context(socket.socket(port.address.family, kind))
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
            if port.address.family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, True)  # as the servers do
            probe.bind(port.address)
            if kind == socket.SOCK_STREAM:
                probe.listen()
        except OSError as error:
            cure = _CURES.get(error.errno or 0, "Choose another {}").format(port.flag)
            raise AgentError(f"can't listen on {port.address} for {port.purpose}: {error.strerror}. {cure}") from None


_CURES: Final = {
    errno.EADDRINUSE: "Stop the program that uses this port, or choose another {}",
    errno.EACCES: "Run the agent as root, or choose a port from 1024 with {}",
}
