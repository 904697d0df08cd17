"""The address of this host that other hosts can reach."""

from __future__ import annotations

import fcntl
import socket
import struct
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final

from etcdpy.client.search import BaseSession

ELSEWHERE: Final = ("192.0.2.1", "2001:db8::1")
"""Addresses for documentation (RFC 5737, RFC 3849). No network contains them, so their route is the default route."""

SIOCGIFADDR: Final = 0x8915
"""Linux returns the IPv4 address of a network interface for this number."""


def own_address(session: BaseSession) -> str:
    """The address from which this host reaches the cluster. If the cluster is on the same host, the address of the
    default route, or else of any network interface. 127.0.0.1 on a host without a network."""
    found = (address for address in _candidates(session) if address and not ip_address(address).is_loopback)
    return next(found, "127.0.0.1")


def _candidates(session: BaseSession) -> Iterator[str | None]:
    for endpoint in session.endpoints.known:
        yield _source(endpoint.host)
    yield from map(_source, ELSEWHERE)
    for _, interface in socket.if_nameindex():
        yield _address_of(interface)


def _source(host: str) -> str | None:
    """The address from which this host would send to the other one. Connecting a UDP socket sends nothing."""
    try:
        [(family, _, _, _, target), *_] = socket.getaddrinfo(host, 9, type=socket.SOCK_DGRAM)
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(target)
            return str(probe.getsockname()[0])
    except OSError:
        return None


def _address_of(interface: str) -> str | None:
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            answer = fcntl.ioctl(probe, SIOCGIFADDR, struct.pack("256s", interface.encode()))
    except OSError:  # it has none
        return None
    return socket.inet_ntoa(answer[20:24])
