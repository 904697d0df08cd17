"""What differs between Linux and macOS for a program that registers itself: the host's addresses and UDP ports."""

from __future__ import annotations

import errno
import os
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from etcdpy.base.system import IS_UNIX

CLIENT_PORTS_FILE: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")
_DYNAMIC_PORTS: Final = range(49152, 65536)
"""RFC 6335. macOS takes its clients' ports from these."""

_SIOCGIFADDR: Final = 0x8915 if sys.platform == "linux" else 0xC0206921
"""The ioctl for the IPv4 address of a network interface. Both systems return it at the same offset."""

IPV6_ADDRESSES_FILE: Final = Path("/proc/net/if_inet6")
_UNSTABLE: Final = 0x01 | 0x08 | 0x20 | 0x40
"""The flags there for a temporary, duplicate, deprecated or tentative address."""
_ADDR_PREFERENCES: Final = 72
_PREFER_SRC_PUBLIC: Final = 2
"""Linux's numbers for the socket option of RFC 5014. Python has no names for them."""


def avoid_temporary_address(probe: socket.socket) -> None:
    """With privacy extensions (RFC 8981), the kernel sends from an IPv6 address that it replaces every day. Others must
    get the lasting one."""
    if sys.platform == "linux" and probe.family == socket.AF_INET6:
        with suppress(OSError):
            probe.setsockopt(socket.IPPROTO_IPV6, _ADDR_PREFERENCES, _PREFER_SRC_PUBLIC)


def interface_addresses() -> Iterator[str]:
    """The IPv4 address of each network interface that has one. None on Windows."""
    return (address for address, _ in _interfaces())


def address_of_interface(name: str) -> str:
    """Its IPv4 address, or ""."""
    return next((address for address, interface in _interfaces() if interface == name), "")


def ipv6_beside(address: str) -> str:
    """A lasting, global IPv6 address of the network interface with this IPv4 address. Only Linux tells one."""
    with suppress(OSError):
        interface = dict(_interfaces()).get(address)
        for digits, _, _, scope, flags, name in sorted(map(str.split, IPV6_ADDRESSES_FILE.read_text().splitlines())):
            if name == interface and int(scope, 16) == 0 and not int(flags, 16) & _UNSTABLE:
                return str(ip_address(bytes.fromhex(digits)))
    return ""


def _interfaces() -> Iterator[tuple[str, str]]:
    if not IS_UNIX:
        return
    import fcntl

    for _, interface in socket.if_nameindex():
        with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            answer = fcntl.ioctl(probe, _SIOCGIFADDR, struct.pack("256s", interface.encode()))
            yield socket.inet_ntoa(answer[20:24]), interface


def client_ports() -> range:
    """The ports that the kernel gives to sockets that send without `bind`."""
    try:
        first, last = map(int, CLIENT_PORTS_FILE.read_text().split())
    except OSError:
        return _DYNAMIC_PORTS
    return range(first, last + 1)


def is_udp_port_bound(port: int) -> bool:
    """Linux lists all sockets. macOS shows those of other users only to root, so there this tries to bind the port."""
    try:
        lines = Path("/proc/net/udp").read_text().splitlines()[1:]
    except OSError:
        return _is_taken(socket.AF_INET, port) or _is_taken(socket.AF_INET6, port)
    with suppress(FileNotFoundError):  # a kernel without IPv6
        lines += Path("/proc/net/udp6").read_text().splitlines()[1:]
    return any(
        int(local.rpartition(":")[2], 16) == port and remote.endswith(":0000")  # not a client's socket
        for _, local, remote, *_rest in map(str.split, lines)
    )


def _is_taken(family: socket.AddressFamily, port: int) -> bool:
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind(("", port))
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def parent_listens_on(port: int) -> bool:
    """Whether the parent process holds a listening TCP socket with this port. False if that is unknown: on macOS, or
    if the parent runs as another user."""
    sockets = set()
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with suppress(OSError), open(table) as lines:
            for _, local, _, state, *rest in map(str.split, lines):
                if state == "0A" and local.endswith(f":{port:04X}"):  # 0A is LISTEN
                    sockets.add(f"socket:[{rest[5]}]")
    with suppress(OSError):
        for descriptor in Path(f"/proc/{os.getppid()}/fd").iterdir():
            with suppress(FileNotFoundError):  # closed meanwhile
                if os.readlink(descriptor) in sockets:
                    return True
    return False
