"""The ports on which a process and its children listen, and the names under which they are registered."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Iterator
from ipaddress import IPv6Address, ip_address
from typing import Final, NamedTuple

import psutil

from etcdpy.registry.system import client_ports

OPENING_SECONDS: Final = 3.0
"""After this time, a process is expected to have opened the port of its service."""


class Listener(NamedTuple):
    """A TCP port that accepts connections, or a UDP port that receives datagrams."""

    port: int
    protocol: str = "tcp"
    address: str = ""
    """The only address on which it listens. Empty for all addresses of the host."""

    @property
    def is_local(self) -> bool:
        """Whether other hosts can't reach it."""
        return bool(self.address) and (ip_address(self.address).is_loopback or ip_address(self.address).is_link_local)


def listeners(pid: int) -> list[Listener]:
    """Returns one for each port and protocol, with the address that suits most clients. Without permission to look into
    a process, it has none."""
    found: dict[tuple[int, str], Listener] = {}
    for process in _family(pid):
        with contextlib.suppress(psutil.Error):
            for one in _open_ports(process):
                known = found.setdefault(one[:2], one)
                found[one[:2]] = min(known, one, key=lambda each: (each.is_local, each.address))
    return sorted(found.values())


class Names:
    """Chooses the names for the ports of one service.

    The first port has the name of the service, and keeps it until the process ends. Each further port has its number at
    the end of its name, as with registrator: `web` and `web-9090`. If several ports open at the same time, the first
    one is the smallest TCP port."""

    def __init__(self, service: str) -> None:
        self._service = service
        self._first = 0
        self._is_sure = False
        self._kept: dict[tuple[int, str], Listener] = {}

    def choose(self, found: Iterable[Listener], seconds: float) -> dict[Listener, str]:
        """`seconds` is the age of the process. Ports that other hosts can't reach, and UDP ports that may belong to a
        client, count only if the process has no other port for some time."""
        found = sorted(found, key=lambda one: (one.protocol, one.port))
        likely = [one for one in found if not one.is_local and not _may_be_a_client(one, found)]
        if likely and not self._is_sure:
            self._first, self._is_sure, self._kept = likely[0].port, True, {}
        elif found and not self._first and seconds > OPENING_SECONDS:
            self._first = found[0].port
        self._kept |= {one[:2]: one for one in found if one.port == self._first}
        others = [one for one in likely if one.port != self._first]
        return {one: name_of(self._service, one, self._first) for one in (*self._kept.values(), *others)}


def name_of(service: str, one: Listener, first: int) -> str:
    return service if one.port == first else f"{service}-{one.port}"


def _family(pid: int) -> list[psutil.Process]:
    try:
        process = psutil.Process(pid)
        return [process, *process.children(recursive=True)]
    except psutil.Error:
        return []


def _open_ports(process: psutil.Process) -> Iterator[Listener]:
    for one in process.net_connections("inet"):
        is_udp = one.type == socket.SOCK_DGRAM
        if one.laddr and not one.raddr and (is_udp or one.status == psutil.CONN_LISTEN):
            address = ip_address(one.laddr.ip)
            if isinstance(address, IPv6Address) and address.ipv4_mapped:
                address = address.ipv4_mapped
            yield Listener(one.laddr.port, "udp" if is_udp else "tcp", "" if address.is_unspecified else str(address))


def _may_be_a_client(one: Listener, found: list[Listener]) -> bool:
    """A UDP socket that sends without `bind` gets a port, too, from a range for this purpose."""
    if one.protocol == "tcp" or any(other.port == one.port and other.protocol == "tcp" for other in found):
        return False
    return one.port in client_ports()
