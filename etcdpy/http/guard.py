"""Rejects requests that a website may have caused a browser to send. Pure functions.

A website can make its own host name point to this machine (DNS rebinding); then the `Host` header has this name. It can
also send requests here directly; then the browser adds `Origin` and `Sec-Fetch-Site`. Clients of etcd send an address
or the member's name as `Host`, and neither of the other headers.

Hosts (`--host-whitelist`, only without TLS): a list allows exactly its names. `*` allows all names, except on loopback,
which every browser on this machine can reach. There, it allows only names that no website can own: addresses,
`localhost`, names without a dot, and those in `--advertise-client-urls`.

Origins (`--cors`): a list allows its websites and pages from this server. `*` allows all websites to read. They may
write only with PUT and DELETE, for which browsers ask for permission first, and not if the browser says that the page
is from another site.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from etcdpy.process.scheduler import Share

FOREIGN_ORIGIN: Final = "web pages of this origin may not write (--cors)"

_PORT: Final = re.compile(r":[0-9]*\Z")
_READS: Final = frozenset(("GET", "HEAD", "OPTIONS"))
_FOREIGN_SITES: Final = frozenset(("cross-site", "same-site"))


class Guard(NamedTuple):
    """`hosts` and `origins` are the values of the flags. `own_hosts` has the names of this member."""

    hosts: frozenset[str] = frozenset(("*",))
    origins: frozenset[str] = frozenset(("*",))
    own_hosts: frozenset[str] = frozenset()

    def allows_host(self, host: str, client: Share) -> bool:
        return client.has_tls or self.is_safe_host(host, on_loopback=client.is_loopback)

    def is_safe_host(self, host: str, *, on_loopback: bool) -> bool:
        """Whether a request without TLS may have this `Host` header, which may be empty or include a port."""
        name = host_name(host)
        if "*" not in self.hosts:
            return name in self.hosts
        return not on_loopback or is_local_name(name) or name in self.own_hosts

    def is_safe_origin(self, method: str, origin: str, site: str, host: str) -> bool:
        """Whether a website may send this request. `site` is `Sec-Fetch-Site`."""
        if method in _READS or origin in self.origins:
            return True
        if host and origin.partition("://")[2].lower() == host.lower():  # a page from this server
            return True
        if site in _FOREIGN_SITES:
            return False
        return not origin or ("*" in self.origins and method != "POST")


def own_host_names(urls: Iterable[str]) -> frozenset[str]:
    """The host names in the URLs."""
    return frozenset(host_name(url.partition("://")[2]) for url in urls)


def host_name(host: str) -> str:
    """The name without port and brackets, in lower case."""
    return _PORT.sub("", host).strip("[]").rstrip(".").lower()


def is_local_name(name: str) -> bool:
    if "." not in name and ":" not in name:
        return True
    if name == "127.0.0.1" or name.endswith(".localhost"):  # parsing an address would slow each new connection
        return True
    try:
        ipaddress.ip_address(name.partition("%")[0])
    except ValueError:
        return False
    return True
