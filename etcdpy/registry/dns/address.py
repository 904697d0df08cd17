"""The address of a DNS server."""

from __future__ import annotations

import socket
from ipaddress import ip_address
from typing import Final, NamedTuple, Self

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

    def __str__(self) -> str:
        return with_port(self.host, self.port)
