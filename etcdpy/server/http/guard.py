"""Rejects requests that a website may have caused a browser to send.

A website can make its own host name point to this machine (DNS rebinding); then the `Host` header has this name. It can
also send requests here directly; then the browser adds `Origin` and `Sec-Fetch-Site`. Clients of etcd send an address
or the member's name as `Host`, and neither of the other headers.

Hosts (`--host-whitelist`, only without TLS): listed names and those in `--advertise-client-urls` are always allowed. So
are addresses and `localhost`, for which a browser asks no DNS server: listing a proxy's name must not lock out
etcdctl. `*` allows all other names, except on loopback, which every browser on this machine can reach. There, it adds
only names that no website can own: those without a dot, and those below `localhost`.

Origins (`--cors`): a list allows its websites and pages from this server. `*` allows all websites to read. They may
write only with PUT, PATCH and DELETE, for which browsers ask for permission first, and not if the browser says that the
page is from another site.

Behind a proxy that rewrites `Host`, only the browser knows that a page is from this server: `Sec-Fetch-Site:
same-origin`. But that is also true of a page that has rebound its name to the proxy. So the name in `Origin` must pass
the check that `Host` has escaped.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable
from typing import Final

from cluster.process.log_limit import LogLimit
from etcdpy.base.moved import logger_name
from etcdpy.base.names.spelling import parse_ip
from etcdpy.server.process.limited_warnings import REPEAT_SECONDS
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.scheduler import Share

log = logging.getLogger(logger_name(__name__))

FOREIGN_HOST: Final = "this host name is not allowed here: add it to --host-whitelist"
FOREIGN_ORIGIN: Final = "web pages of this origin may not write (--cors)"

_MAX_LOGGED_LENGTH: Final = 300
_ALL: Final = frozenset(("*",))
_PORT: Final = re.compile(r":[0-9]*\Z")
_READS: Final = frozenset(("GET", "HEAD", "OPTIONS"))
_FOREIGN_SITES: Final = frozenset(("cross-site", "same-site"))


class Guard:
    """`hosts` and `origins` are the values of the flags. `own_hosts` has the names of this member."""

    def __init__(
        self, hosts: frozenset[str] = _ALL, origins: frozenset[str] = _ALL, own_hosts: frozenset[str] = frozenset()
    ) -> None:
        self.hosts, self.origins, self.own_hosts = hosts, origins, own_hosts
        self._log_limits = {"host": LogLimit(REPEAT_SECONDS), "origin": LogLimit(REPEAT_SECONDS)}

    def report(self, header: str, value: str, text: str, client: Share) -> None:
        """Counts and logs a refusal because of the `host` or the `origin`. Behind a proxy, the operator may never see
        the response."""
        REFUSALS[header] += 1
        limit = self._log_limits[header]
        if limit.passes():
            fields = {header: value[:_MAX_LOGGED_LENGTH], **client.log_fields(), **limit.take_skipped()}
            log.warning("request refused, because %s", text, extra={"fields": fields})

    def allows_host(self, host: str, client: Share) -> bool:
        return client.has_tls or self.is_safe_host(host, on_loopback=client.is_loopback)

    def is_safe_host(self, host: str, *, on_loopback: bool) -> bool:
        """Whether a request without TLS may have this `Host` header, which may be empty or include a port."""
        name = host_name(host)
        if "*" in self.hosts and (not on_loopback or _is_local_name(name)):
            return True
        return name in self.hosts or name in self.own_hosts or _needs_no_dns(name)

    def is_safe_origin(self, method: str, origin: str, site: str, host: str) -> bool:
        """Whether a website may send this request. `site` is `Sec-Fetch-Site`."""
        if method in _READS or origin in self.origins:
            return True
        if host and origin.partition("://")[2].lower() == host.lower():  # a page from this server
            return True
        if site == "same-origin" and self._cannot_be_rebound(origin):
            return True
        if site in _FOREIGN_SITES:
            return False
        return not origin or ("*" in self.origins and method != "POST")

    def _cannot_be_rebound(self, origin: str) -> bool:
        """With TLS, the proxy has shown a certificate for the name. Without, the strictest rule for hosts applies,
        because the proxy may listen on loopback even if this member doesn't."""
        scheme, _, host = origin.partition("://")
        return scheme == "https" or (scheme == "http" and self.is_safe_host(host, on_loopback=True))


def own_host_names(urls: Iterable[str]) -> frozenset[str]:
    """The host names in the URLs."""
    return frozenset(host_name(url.partition("://")[2]) for url in urls)


def host_name(host: str) -> str:
    """The name without port and brackets, in lower case."""
    return _PORT.sub("", host).strip("[]").rstrip(".").lower()


def _is_local_name(name: str) -> bool:
    return ("." not in name and ":" not in name) or name.endswith(".localhost")


def _needs_no_dns(name: str) -> bool:
    if name in ("localhost", "127.0.0.1"):  # parsing an address would slow each new connection
        return True
    return parse_ip(name.partition("%")[0]) is not None
