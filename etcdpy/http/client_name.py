"""Identifies a client by its verified certificate and its address."""

from __future__ import annotations

import asyncio
import ipaddress

from cluster.tls.certificate import common_name


def common_name_of(transport: asyncio.BaseTransport | None) -> str | None:
    """The common name in the client's certificate, or None."""
    certificate = None if transport is None else transport.get_extra_info("peercert")
    return (common_name(certificate) or None) if certificate else None


def address_of(transport: asyncio.BaseTransport | None) -> str:
    """The client's host, or "" if it has disconnected or uses a Unix socket."""
    peer = None if transport is None else transport.get_extra_info("peername")
    return str(peer[0]) if isinstance(peer, tuple) else ""


def is_plain_loopback(transport: asyncio.BaseTransport | None) -> bool:
    """Whether the client has connected to a loopback address without TLS."""
    if transport is None or transport.get_extra_info("sslcontext") is not None:
        return False
    own = transport.get_extra_info("sockname")
    return isinstance(own, tuple) and ipaddress.ip_address(own[0].partition("%")[0]).is_loopback
