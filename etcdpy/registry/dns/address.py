"""The address of a DNS server."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from ipaddress import ip_address
from typing import Any, Final, NamedTuple, Self

from etcdpy.registry.instance import split_port, with_port

PORT: Final = 53


class Address(NamedTuple):
    host: str
    """An IP address."""
    port: int

    @classmethod
    def parse(cls, text: str) -> Self:
        """Reads `127.0.0.1:8600`, `[::1]:8600`, or an address without a port. Raises ValueError."""
        host, port = split_port(text) or (text.removeprefix("[").removesuffix("]"), PORT)
        try:
            return cls(str(ip_address(host)), port)
        except ValueError:
            raise ValueError(f"{text!r}: expected an IP address and a port, such as 127.0.0.1:8600") from None

    @property
    def family(self) -> socket.AddressFamily:
        return socket.AF_INET6 if ":" in self.host else socket.AF_INET

    @property
    def is_any(self) -> bool:
        """Whether it stands for all addresses of this host."""
        return ip_address(self.host).is_unspecified

    @property
    def is_own(self) -> bool:
        """Whether this host has the address."""
        try:
            with socket.socket(self.family, socket.SOCK_DGRAM) as port:
                port.bind((self.host, 0))
        except OSError:
            return False
        return True

    @property
    def for_socket(self) -> tuple[Any, ...]:
        """`connect` ignores the zone in `fe80::1%eth0`, the usual address of a router. Raises OSError."""
        return socket.getaddrinfo(self.host, self.port, flags=socket.AI_NUMERICHOST)[0][4] if "%" in self.host else self

    def reaches(self, listen: Iterable[Address]) -> bool:
        """Whether a query to this address arrives at a server on this host that listens at those."""
        host = str(getattr(ip_address(self.host), "ipv4_mapped", None) or self.host)
        target = Address({"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host), self.port)
        same_port = [own for own in listen if (own.port, own.family) == (target.port, target.family)]
        return any(own.host == target.host or (own.is_any and target.is_own) for own in same_port)

    def __str__(self) -> str:
        return with_port(self.host, self.port)
