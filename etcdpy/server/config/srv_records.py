"""`--discovery-srv`: finds the members of a new cluster by DNS SRV records, as in etcd (pkg/srv: GetCluster).

`_etcd-server-ssl._tcp.DOMAIN` has the members that use HTTPS, and `_etcd-server._tcp.DOMAIN` the others. Ids of members
come from their URLs, so all members must read the same records. They need not know each other's names.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from etcdpy.base.golang.url import Url
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.srv import SrvRecord
from etcdpy.base.names.urls import Resolve, matching
from etcdpy.server.config.flags import ConfigError

_SERVICES = {"https": "etcd-server-ssl", "http": "etcd-server"}
TWINS_SECONDS = 0.5
"""For each record. Other members may start later, so the start doesn't wait for their names."""


Lookup = Callable[[str], Sequence[SrvRecord]]
"""Returns the SRV records of a name, or nothing if there are none. Raises OSError if no DNS server answers."""


def record_names(domain: str, service_name: str) -> Mapping[str, str]:
    """The name of the records for each URL scheme. `service_name` is the value of `--discovery-srv-name`."""
    suffix = f"-{service_name}" if service_name else ""
    return {scheme: f"_{service}{suffix}._tcp.{domain}" for scheme, service in _SERVICES.items()}


def find_members(
    names: Mapping[str, str], own_name: str, own_url: Url, lookup: Lookup, resolve: Resolve
) -> dict[str, tuple[str, ...]]:
    """The peer URLs of each member, by name. This member has the record with the address of `own_url`. The names of the
    others are unknown, so their hosts and ports stand for them. Raises ConfigError, OSError."""
    urls = sorted({Url(scheme, host, port) for scheme, name in names.items() for host, port in lookup(name)}, key=str)
    if not urls:
        raise ConfigError(f"--discovery-srv: there are no SRV records for {' or '.join(names.values())}")
    records = [_address(url) for url in urls]
    try:
        own = next((urls[position] for position in matching(_address(own_url), records, resolve)), None)
    except DnsError as error:
        raise DnsError(
            f"--discovery-srv: --initial-advertise-peer-urls is {own_url}, and no SRV record is known to have this"
            f" address: {error}"
        ) from None
    for position, url in enumerate(urls):
        with suppress(DnsError):
            for twin in matching(records[position], records[:position], resolve, TWINS_SECONDS):
                raise ConfigError(f"--discovery-srv: {urls[twin]} and {url} have the same address")
    if own is None or own.scheme != own_url.scheme:
        known = " ".join(map(str, urls if own is None else [own]))
        raise ConfigError(f"--discovery-srv: --initial-advertise-peer-urls is {own_url}, but DNS has {known}")
    return {own_name: (str(own),), **{f"{url.host}:{url.port}": (str(url),) for url in urls if url != own}}


def _address(url: Url) -> list[str]:
    """The URL as it is compared. One port can't have two members, so the scheme doesn't count."""
    return [str(Url("http", "127.0.0.1" if url.host == "localhost" else url.host, url.port))]
