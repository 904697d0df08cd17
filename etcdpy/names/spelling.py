"""The one spelling of a host."""

from __future__ import annotations

import ipaddress


def normal_host(host: str) -> str:
    """A name in lower case and without a final dot, as certificates have it, or the shortest form of an address."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host.lower().removesuffix(".")
    return str(getattr(address, "ipv4_mapped", None) or address)
