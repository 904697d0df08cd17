"""The one spelling of a host."""

from __future__ import annotations

import ipaddress
import re
from urllib.parse import SplitResult


def host_of(url: SplitResult) -> str:
    """The host as the resolver takes it, or "". A URL has the zone of a link-local address after `%25` (RFC 6874). A
    plain `%` works, too, because version 0.5 has stored its members' URLs in that form."""
    return re.sub("%25(?=.)", "%", url.hostname or "", count=1)


def parse_ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Parse an IP address. Returns None for anything else, such as a hostname."""
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None


def normal_host(host: str) -> str:
    """A name in lower case and without a final dot, or the shortest form of an address."""
    if (address := parse_ip(host)) is None:
        return host.lower().removesuffix(".")
    return str(getattr(address, "ipv4_mapped", None) or address)


def certified_host(host: str) -> str:
    """The host as a certificate has it. A zone names an interface of the caller, so it is no part of that."""
    return normal_host(host.partition("%")[0] if ":" in host else host)
