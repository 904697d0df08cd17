"""`--discovery-srv`: finds the members of a new cluster by DNS SRV records, as in etcd (pkg/srv: GetCluster).

`_etcd-server-ssl._tcp.DOMAIN` has the members that use HTTPS, and `_etcd-server._tcp.DOMAIN` the others. Ids of members
come from their URLs, so all members must read the same records. They need not know each other's names.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from etcdpy.config.flags import ConfigError
from etcdpy.golang.url import Url

_SERVICES = {"https": "etcd-server-ssl", "http": "etcd-server"}


class SrvRecord(NamedTuple):
    host: str
    port: int


Lookup = Callable[[str], Sequence[SrvRecord]]
"""Returns the SRV records of a name, or nothing if there are none. Raises OSError if no DNS server answers."""


def record_names(domain: str, service_name: str) -> Mapping[str, str]:
    """The name of the records for each URL scheme. `service_name` is the value of `--discovery-srv-name`."""
    suffix = f"-{service_name}" if service_name else ""
    return {scheme: f"_{service}{suffix}._tcp.{domain}" for scheme, service in _SERVICES.items()}


def find_members(
    names: Mapping[str, str], own_name: str, own_url: Url, lookup: Lookup, resolve: Callable[[str], str]
) -> dict[str, tuple[str, ...]]:
    """The peer URLs of each member, by name. This member has the record with the address of `own_url`. The names of the
    others are unknown, so their hosts and ports stand for them. Raises ConfigError, OSError."""
    urls = [Url(scheme, host, port) for scheme, name in names.items() for host, port in lookup(name)]
    found: dict[tuple[str, int], Url] = {}
    for url in sorted(urls, key=str):
        other = found.setdefault(_address(url, resolve), url)
        if other != url:
            raise ConfigError(f"--discovery-srv: {other} and {url} have the same address")
    if not found:
        raise ConfigError(f"--discovery-srv: there are no SRV records for {' or '.join(names.values())}")
    own = found.pop(_address(own_url, resolve), None)
    if own is None or own.scheme != own_url.scheme:
        known = " ".join(map(str, found.values() if own is None else [own]))
        raise ConfigError(f"--discovery-srv: --initial-advertise-peer-urls is {own_url}, but DNS has {known}")
    return {own_name: (str(own),), **{f"{url.host}:{url.port}": (str(url),) for url in found.values()}}


def _address(url: Url, resolve: Callable[[str], str]) -> tuple[str, int]:
    return "127.0.0.1" if url.host == "localhost" else resolve(url.host), url.port
