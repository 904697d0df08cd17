"""The address of this host that other hosts can reach."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from ipaddress import ip_address
from typing import Final

from etcdpy.base.names import aio
from etcdpy.base.names.resolver import DnsError, Lookup, look_up_all
from etcdpy.base.names.urls import patiently
from etcdpy.client.search import BaseSession
from etcdpy.registry.system import avoid_temporary_address, interface_addresses

ELSEWHERE: Final = ("192.0.2.1", "2001:db8::1")
"""Addresses for documentation (RFC 5737, RFC 3849). No network contains them, so their route is the default route."""

SLOW_DNS_SECONDS: Final = 12.0
"""Enough for a look-up that begins with two dead name servers."""


def own_address(session: BaseSession, seconds: float = SLOW_DNS_SECONDS) -> str:
    """The address from which this host reaches the cluster. If the cluster is on the same host, or DNS has no address
    for it within `seconds`, the address of the default route, or else of any network interface. 127.0.0.1 on a host
    without a network."""
    lookups = look_up_all(session.endpoints.hosts)
    with suppress(DnsError):
        return patiently(partial(_choose, lookups), seconds)
    return _fallback()


async def own_address_async(session: BaseSession) -> str:
    """Like `own_address`. Its wait for DNS delays neither other tasks nor a stop."""
    lookups = look_up_all(session.endpoints.hosts)
    with suppress(DnsError):
        return await aio.patiently(partial(_choose, lookups), SLOW_DNS_SECONDS)
    return _fallback()


def _choose(lookups: list[Lookup]) -> str:
    """Any name's address will do, so a silent name hides no other. But the default route may be the wrong one, so
    this raises DnsError while a look-up may still tell better."""
    pending = [lookup for lookup in lookups if not lookup.is_finished and not lookup.addresses]
    if found := _first_outside(_sources(lookups)):
        return found
    if pending:
        raise DnsError("; ".join(lookup.problem() for lookup in pending), is_pending=True)
    return _fallback()


def _fallback() -> str:
    return _first_outside(_sources(look_up_all(ELSEWHERE))) or _first_outside(interface_addresses()) or "127.0.0.1"


def _first_outside(addresses: Iterator[str]) -> str:
    return next((address for address in addresses if not ip_address(address).is_loopback), "")


def _sources(lookups: list[Lookup]) -> Iterator[str]:
    """The addresses from which this host would send to the other ones. Connecting a UDP socket sends nothing, so it
    can't show that a firewall drops IPv6. If a name has both, and both have a route, IPv4 is the safer choice."""
    for lookup in lookups:
        for target in sorted(lookup.addresses, key=lambda address: address.family != socket.AF_INET):
            with suppress(OSError), socket.socket(target.family, socket.SOCK_DGRAM) as probe:
                avoid_temporary_address(probe)
                probe.connect(target.with_port(9))
                yield probe.getsockname()[0]
