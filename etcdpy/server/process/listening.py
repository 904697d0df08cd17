"""Opens listening sockets, with the rules of Go's `net.Listen`.

Both wildcards, `0.0.0.0` and `::`, mean all addresses of IPv4 and IPv6, as far as the machine has them. Go uses one
socket for both. Here each family has its own, so that an IPv4 client never appears as `::ffff:10.0.0.1`.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import os
import socket
import stat
from collections.abc import Iterable
from typing import NamedTuple

from etcdpy.base.golang.url import Url
from etcdpy.base.names.aio import resolve
from etcdpy.base.names.urls import PATIENCE_SECONDS
from etcdpy.base.system import keep_alive_options

BACKLOG = 1024
KEEP_ALIVE_SECONDS = 30

_WILDCARDS = {socket.AF_INET: "0.0.0.0", socket.AF_INET6: "::"}


class Address(NamedTuple):
    """For a Unix socket, `host` is its path."""

    family: socket.AddressFamily
    host: str
    port: int


class Listening(NamedTuple):
    """`file` identifies the file of a Unix socket."""

    socket: socket.socket
    address: Address
    file: os.stat_result | None = None

    def remove_file(self) -> None:
        """Leaves the file alone if another server has replaced it."""
        with contextlib.suppress(OSError):
            if self.file is not None and os.path.samestat(self.file, os.lstat(self.address.host)):
                os.unlink(self.address.host)


async def address_of(url: Url) -> Address:
    """Where several addresses stand behind a name, the first IPv4 one is meant. Raises OSError."""
    if url.is_unix:
        return Address(socket.AF_UNIX, url.host, 0)
    found = (await resolve(url.host, PATIENCE_SECONDS)).result()
    family, host, _ = next((one for one in found if one.family == socket.AF_INET), found[0])
    if family == socket.AF_INET:
        return Address(family, str(host), url.port)
    address = ipaddress.IPv6Address(url.host if "%" in url.host else host)
    if address.ipv4_mapped is not None or (address.is_unspecified and not _has_ipv6()):
        return Address(socket.AF_INET, str(address.ipv4_mapped or _WILDCARDS[socket.AF_INET]), url.port)
    return Address(family, str(address), url.port)


def other_wildcard(bound: Listening, taken: Iterable[Address]) -> Address | None:
    """For a wildcard, that of the other family, unless a URL of its own has this family and port."""
    if bound.address.host != _WILDCARDS.get(bound.address.family):
        return None
    family = socket.AF_INET if bound.address.family == socket.AF_INET6 else socket.AF_INET6
    port = bound.socket.getsockname()[1]
    if any((each.family, each.port) == (family, port) for each in taken):
        return None
    return Address(family, _WILDCARDS[family], port) if family == socket.AF_INET or _has_ipv6() else None


def bind(address: Address, reuse_port: bool) -> Listening:
    """Raises OSError."""
    if address.family == socket.AF_UNIX:
        return _bind_file(address)
    place = socket.getaddrinfo(address.host, address.port, address.family, flags=socket.AI_NUMERICHOST)[0][4]
    listening = socket.create_server(place, family=address.family, backlog=BACKLOG, reuse_port=reuse_port)
    listening.setblocking(False)
    # TCP keep-alive detects clients that disappear, as in etcd; otherwise their watches would never end. Connections
    # inherit this from their listener.
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in keep_alive_options(KEEP_ALIVE_SECONDS, KEEP_ALIVE_SECONDS):
        listening.setsockopt(socket.IPPROTO_TCP, option, value)
    return Listening(listening, address)


def _bind_file(address: Address) -> Listening:
    listening = socket.socket(socket.AF_UNIX)
    try:
        if _is_abandoned(address.host):
            os.unlink(address.host)
        listening.bind(address.host)
        listening.listen(BACKLOG)
        listening.setblocking(False)
        return Listening(listening, address, os.lstat(address.host))
    except OSError as error:
        listening.close()
        raise OSError(f"cannot listen on the Unix socket {address.host}: {error.strerror or error}") from None


def _is_abandoned(path: str) -> bool:
    """Whether it is the socket of a server that was killed. (etcd deletes whatever has this name.)"""
    if not os.path.lexists(path) or not stat.S_ISSOCK(os.lstat(path).st_mode):
        return False
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        return probe.connect_ex(path) == errno.ECONNREFUSED


def _has_ipv6() -> bool:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::", 0))
    except OSError:
        return False
    return True
