"""Converts an entry of the store to names with records.

A passing instance `ID` of the service `web`, with the tag `v2` and the address 10.0.0.1, has these names in the domain:

| name | records |
|---|---|
| `web`, `ID.web`, `v2.web`, `_web._tcp` | its address, SRV and TXT |
| `front`, `_front._tcp` | the same for each further name, such as that of its container `front` |
| `10-0-0-1.addr` | its address. SRV records point to this name, because an id may be no valid name for a host. |
| `1.0.0.10.in-addr.arpa` | PTR with the name `web` |

It gets none of the names that belong to others (`registry/naming.py`).

SkyDNS records can be at any depth: `/skydns/internal/services/east/rails/1` has the names `1.rails.east`, `rails.east`
and `east`. The domain itself has the records of entries without a directory, such as `/skydns/internal/services/x1`.
A part of the key that begins with `_` hides the record from the names above it."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from typing import Any, Final, NamedTuple

from etcdpy.base.names.spelling import parse_ip
from etcdpy.registry.dns.skydns import SkyRecords
from etcdpy.registry.dns.wire import (
    AAAA,
    CNAME,
    LONGEST_TTL,
    MX,
    PTR,
    SRV,
    TXT,
    address_record,
    encode_name,
    kind_of,
    record,
    service_record,
    text_record,
)
from etcdpy.registry.dns.zone import ADDRESSES, Entry, InProject, Records, Secondary
from etcdpy.registry.formats import read, skydns_fields
from etcdpy.registry.instance import PASSING, Bid, Instance, Reason
from etcdpy.registry.naming import bids_of

PRIORITY: Final = 10
WEIGHT: Final = 100
"""SkyDNS's defaults, for entries without a priority or a weight."""

CACHED: Final = 4_096
"""The instances of a service share most names, and those of a host its address. Errors are not cached, so nothing in
these caches is longer than DNS allows."""

_cached_name: Final = lru_cache(CACHED)(encode_name)


class Service(NamedTuple):
    """The fields of an entry that DNS uses. A SkyDNS record may have texts only, and no `host`."""

    texts: Sequence[str]
    host: str = ""
    port: int = 0
    protocol: str = "tcp"
    tags: Sequence[str] = ()
    priority: int = PRIORITY
    weight: int = WEIGHT
    ttl: int = 0
    """0 stands for the default."""
    is_mail: bool = False
    target_strip: int = 0
    """The number of labels that the target of an SRV or MX record loses at its beginning."""
    group: str | None = None
    """Only a SkyDNS record has one. It may be empty."""


def read_service(
    path: Sequence[str], value: str, *, all: bool = False, instance: Instance | None = None
) -> Service | None:
    """`path` has the parts of the key below the directory of all services. Without `all`, only passing instances.
    Give the `instance` if the value was read already."""
    skydns = _skydns_fields(value)
    texts = [skydns["text"]] if isinstance(skydns.get("text"), str) else []
    instance = instance or read("/".join(path[:-1]), path[-1], value)
    if instance is None:
        return _with_skydns(Service(texts), skydns) if texts else None
    if not (all or instance.health == PASSING) or not (skydns or path[1:]):
        return None
    if not skydns:
        texts = [f"{key}={text}" for key, text in instance.published_attributes.items()]
    tags = () if instance.is_restricted else instance.tags
    service = Service(texts, instance.address, instance.port, instance.protocol, tags)
    return _with_skydns(service, skydns) if skydns else service


def _with_skydns(service: Service, fields: dict[str, Any]) -> Service:
    group = fields.get("group")
    return service._replace(
        priority=_number(fields, "priority", 0xFFFF) or PRIORITY,
        weight=_number(fields, "weight", 0xFFFF) or WEIGHT,
        ttl=_number(fields, "ttl", LONGEST_TTL),
        is_mail=fields.get("mail") is True,
        target_strip=_number(fields, "targetstrip", 0xFFFF),
        group=group if isinstance(group, str) else "",
    )


def bids_in_dns(path: Sequence[str], instance: Instance | None) -> list[Bid]:
    """With the names as DNS spells them. Most ids and many tags can be nobody else's name, and need no bid."""
    name = _service_name(path)
    if instance is None or _hidden_parts(path):
        return []
    if not path[1:]:
        return [Bid(name, Reason.CHOSEN)]
    own = [
        bid._replace(name=".".join(reversed(bid.name.split("/")))) if "/" in bid.name else bid
        for bid in bids_of(instance)
    ]
    if instance.is_restricted:
        return own
    above = [Bid(".".join(reversed(path[:end])), Reason.CHOSEN) for end in range(1, len(path) - 1)]
    parts = [part for part in (instance.id, *instance.tags) if ":" not in part and "=" not in part]
    return [*own, *above, *(Bid(f"{part}.{name}", Reason.PART) for part in parts)]


class Encoder:
    """Encodes entries for a domain. `ttl` is the default for their records. With `all`, also critical instances."""

    def __init__(self, domain: str, ttl: int, *, all: bool = False) -> None:
        self._domain = domain
        self._ttl = ttl
        self._all = all

    def encode(
        self,
        path: Sequence[str],
        value: str,
        *,
        key_ttl: int | None = None,
        maintenance: str | None = None,
        instance: Instance | None = None,
        ipv6: str = "",
        bids: Sequence[Bid] = (),
        lost: Collection[str] = (),
    ) -> Entry:
        """Returns an empty entry if DNS can't tell anything about it. `ipv6` is a second address. `lost` has the names
        among the `bids` that belong to others, in lower case."""
        service = read_service(path, value, all=self._all, instance=instance)
        in_project = [bid.name for bid in bids if bid.reason is Reason.COMPOSE and "." in bid.name]
        entry: dict[bytes, Records] = dict.fromkeys(self._encoded(in_project), InProject())
        if not (maintenance is None or self._all):
            return entry
        if service is None:
            return entry | self._container_names(instance, ipv6, lost) if instance else entry
        ttl = self._ttl_of(service, key_ttl)
        records: dict[int, list[bytes]] = {} if service.group is None else SkyRecords(service.group, len(path))
        records[TXT] = [*_text_records(service.texts, ttl)]
        key_name = _service_name(path)
        has_key_name = key_name.lower() not in lost
        entry |= dict.fromkeys(self._names(path, service, lost) if has_key_name else (), records)
        if not service.host:
            return entry
        try:
            address, host, reverse = _encode_host(service.host, self._domain)
        except ValueError:
            return {}
        where = address_record(address, ttl) if address else record(CNAME, ttl, host)
        target = self._target(path, service, host)
        records[kind_of(where)] = [where]
        is_portless = instance and instance.bids and not service.port  # an agent's container without `EXPOSE`
        srv = service_record(service.priority, service.weight, service.port, target, ttl)
        records[SRV] = [] if is_portless else [srv]
        second = parse_ip(ipv6) if ipv6 and isinstance(address, IPv4Address) else None
        if isinstance(second, IPv6Address):
            records[AAAA] = [address_record(second, ttl)]
        if service.is_mail:
            records[MX] = [record(MX, ttl, service.priority.to_bytes(2) + target)]
        owned = [bid.name for bid in bids if bid.reason is not Reason.PART and bid.name.lower() not in lost]
        further = [name for name in owned if name != key_name]
        names = self._encoded([*further, *(f"_{name}._{service.protocol}" for name in further)])
        entry = dict.fromkeys(names, Secondary(records)) | entry
        entry |= dict.fromkeys(self._encoded({*in_project} & {*owned}), InProject(records))
        if address:
            entry[host] = {kind_of(where): [where]}
        if address and not _hidden_parts(path) and not (instance and instance.is_restricted):
            back = [record(PTR, ttl, one) for one in self._encoded([key_name] if has_key_name else owned[:1])]
            entry[reverse] = {PTR: back[-1:]}
            if second:
                entry[_cached_name(second.reverse_pointer)] = entry[reverse]
        return entry

    def encode_reverse(
        self, path: Sequence[str], value: str, *, key_ttl: int | None = None, maintenance: str | None = None
    ) -> Entry:
        """The host of an address, from SkyDNS's directory for reverse names: `/skydns/arpa/in-addr/10/0/0/1`."""
        service = read_service(path, value)
        with suppress(ValueError):
            if service and service.host:
                pointer = record(PTR, self._ttl_of(service, key_ttl), encode_name(service.host))
                return {encode_name(".".join(reversed(path)) + ".arpa"): {PTR: [pointer]}}
        return {}

    def _container_names(self, instance: Instance, ipv6: str, lost: Collection[str]) -> dict[bytes, Records]:
        """The address records of a critical container under its own name, unless that also names its service. The nodes
        of a database must find each other before they can become healthy."""
        own = {bid.name.lower() for bid in instance.bids if bid.reason is Reason.ALIAS}
        of_service = {bid.name.lower() for bid in instance.bids if bid.reason is not Reason.ALIAS}
        addresses = (parse_ip(ipv6), parse_ip(instance.address))
        records = [address_record(address, self._ttl) for address in addresses if address]
        names = self._encoded(own.difference(of_service, lost))
        return dict.fromkeys(names, Secondary({kind_of(one): [one] for one in records}))

    def _ttl_of(self, service: Service, key_ttl: int | None) -> int:
        """A record's own TTL is at most that of its key, as in SkyDNS."""
        return min(service.ttl, key_ttl or LONGEST_TTL) or self._ttl

    def _names(self, path: Sequence[str], service: Service, lost: Collection[str]) -> list[bytes]:
        hidden = _hidden_parts(path)
        own_and_above = [".".join(reversed(path[:end])) for end in range(hidden or 1, len(path) + 1)]
        if hidden:
            return [*self._encoded(own_and_above)]
        name = _service_name(path)
        aliases = [*(f"{tag}.{name}" for tag in service.tags), f"_{name}._{service.protocol}"]
        kept = [one for one in (*own_and_above, *aliases) if one.lower() not in lost]
        return [*self._encoded(kept), *([] if path[1:] else [encode_name(self._domain)])]

    def _target(self, path: Sequence[str], service: Service, host: bytes) -> bytes:
        """With `targetstrip`, SkyDNS shortens the name of the host, or for an address the name of the key."""
        if not service.target_strip:
            return host
        name = ".".join([*reversed(path), self._domain]) if parse_ip(service.host) else service.host
        labels = name.rstrip(".").split(".")
        try:
            return encode_name(".".join(labels[service.target_strip :] or labels))
        except ValueError:
            return host

    def _encoded(self, names: Iterable[str]) -> Iterator[bytes]:
        """Without names that DNS can't express. Programs ask for other letters than ASCII in Punycode, or in UTF-8."""
        for name in names:
            try:  # noqa: SIM105, because `suppress` takes longer than the rest
                yield _cached_name(f"{name}.{self._domain}")
            except ValueError:
                pass
            if not name.isascii():
                with suppress(ValueError):
                    yield encode_name(f"{name}.{self._domain}".encode("idna").decode())


@lru_cache(CACHED)
def _encode_host(host: str, domain: str) -> tuple[IPv4Address | IPv6Address | None, bytes, bytes]:
    """Its address, its name, and the reverse name of the address. Raises ValueError."""
    address = parse_ip(host)
    if address is None:
        return None, encode_name(host), b""
    label = address.exploded.replace(".", "-").replace(":", "-")
    return address, encode_name(f"{label}.{ADDRESSES}.{domain}"), encode_name(address.reverse_pointer)


def _service_name(path: Sequence[str]) -> str:
    return ".".join(reversed(path[:-1] or path))


def _hidden_parts(path: Sequence[str]) -> int:
    """The number of parts up to the last one that the store hides."""
    count = len(path)
    while count and not path[count - 1].startswith("_"):
        count -= 1
    return count


def _text_records(texts: Iterable[str], ttl: int) -> Iterator[bytes]:
    for text in texts:
        with suppress(ValueError):
            yield text_record(text, ttl)


def _skydns_fields(value: str) -> dict[str, Any]:
    """Empty for the other formats."""
    if not value.startswith("{"):
        return {}
    try:
        fields = json.loads(value)
    except (ValueError, RecursionError):
        return {}
    return {} if "address" in fields else skydns_fields(fields)


def _number(fields: dict[str, Any], name: str, largest: int) -> int:
    """Returns 0 if the field is missing or invalid."""
    value = fields.get(name)
    return value if type(value) is int and 0 <= value <= largest else 0
