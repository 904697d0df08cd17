"""The address of this host that other hosts can reach."""

from __future__ import annotations

import fcntl
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from etcdpy.client.flow import now
from etcdpy.client.search import BaseSession
from etcdpy.names.resolver import FRESH_SECONDS, Lookup, look_up

ELSEWHERE: Final = ("192.0.2.1", "2001:db8::1")
"""Addresses for documentation (RFC 5737, RFC 3849). No network contains them, so their route is the default route."""

SLOW_DNS_SECONDS: Final = 12.0
"""Enough for a look-up that begins with two dead name servers."""

SIOCGIFADDR: Final = 0x8915
"""Linux returns the IPv4 address of a network interface for this number."""


def own_address(session: BaseSession) -> str:
    """The address from which this host reaches the cluster. If the cluster is on the same host, the address of the
    default route, or else of any network interface. 127.0.0.1 on a host without a network."""
    found = (address for address in _candidates(session) if address and not ip_address(address).is_loopback)
    return next(found, "127.0.0.1")


def _candidates(session: BaseSession) -> Iterator[str | None]:
    lookups = []
    for endpoint in session.endpoints.known:
        with suppress(ValueError):
            lookups += [] if endpoint.path else [look_up(endpoint.host, may_block=True)]
    # A name for which DNS is silent must not hide the others. But the default route may be the wrong one, so the
    # second round waits for slow names.
    for seconds in (FRESH_SECONDS, SLOW_DNS_SECONDS):
        deadline = now() + seconds
        yield from (_source(lookup, deadline - now()) for lookup in lookups)
    yield from (_source(look_up(address), 0) for address in ELSEWHERE)
    for _, interface in socket.if_nameindex():
        yield _address_of(interface)


def _source(lookup: Lookup, seconds: float) -> str | None:
    """The address from which this host would send to the other one. Connecting a UDP socket sends nothing, so it
    can't show that a firewall drops IPv6. If the name has both, IPv4 is the safer choice."""
    try:
        target = min(lookup.wait(seconds), key=lambda address: address.family != socket.AF_INET)
        with socket.socket(target.family, socket.SOCK_DGRAM) as probe:
            probe.connect(target.with_port(9))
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
