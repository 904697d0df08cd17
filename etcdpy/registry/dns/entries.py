"""Converts an entry of the store to names with records.

A passing instance `ID` of the service `web`, with the tag `v2` and the address 10.0.0.1, has these names in the domain:

| name | records |
|---|---|
| `web`, `ID.web`, `v2.web`, `_web._tcp` | its address, SRV and TXT |
| `10-0-0-1.addr` | its address. SRV records point to this name, because an id may be no valid name for a host. |
| `1.0.0.10.in-addr.arpa` | PTR with the name `web` |

SkyDNS records can be at any depth: `/skydns/internal/services/east/rails/1` has the names `1.rails.east`, `rails.east`
and `east`. The domain itself has the records of entries without a directory, such as `/skydns/internal/services/x1`."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any, Final, NamedTuple

from etcdpy.registry.dns.wire import (
    CNAME,
    LONGEST_TTL,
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
from etcdpy.registry.dns.zone import Entry, Records
from etcdpy.registry.formats import read
from etcdpy.registry.instance import PASSING

PRIORITY: Final = 10
WEIGHT: Final = 100
"""SkyDNS's defaults, for entries without a priority or a weight."""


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


def read_service(path: Sequence[str], value: str, *, all: bool = False) -> Service | None:
    """`path` has the parts of the key below the directory of all services. Without `all`, only passing instances."""
    skydns = _skydns_fields(value)
    texts = [skydns["text"]] if isinstance(skydns.get("text"), str) else []
    instance = read("/".join(path[:-1]), path[-1], value)
    if instance is None:
        return Service(texts) if texts else None
    if not (all or instance.health == PASSING) or not (skydns or path[1:]):
        return None
    service = Service(texts, instance.address, instance.port, instance.protocol, instance.tags)
    if not skydns:
        return service._replace(texts=[f"{key}={text}" for key, text in instance.attributes.items()])
    return service._replace(
        priority=_number(skydns, "priority", 0xFFFF) or PRIORITY,
        weight=_number(skydns, "weight", 0xFFFF) or WEIGHT,
        ttl=_number(skydns, "ttl", LONGEST_TTL),
    )


class Encoder:
    """Encodes entries for a domain. `ttl` is the default for their records. With `all`, also critical instances."""

    def __init__(self, domain: str, ttl: int, *, all: bool = False) -> None:
        self._domain = domain
        self._ttl = ttl
        self._all = all

    def encode(self, path: Sequence[str], value: str) -> Entry:
        """Returns an empty entry if DNS can't tell anything about it."""
        service = read_service(path, value, all=self._all)
        if service is None:
            return {}
        ttl = service.ttl or self._ttl
        name = ".".join(reversed(path[:-1] or path))
        aliases = [*(f"{tag}.{name}" for tag in service.tags), f"_{name}._{service.protocol}"]
        own_and_above = [".".join(reversed(path[:end])) for end in range(1, len(path) + 1)]
        names = [*self._encoded([*own_and_above, *aliases])]
        if not path[1:]:
            names.append(encode_name(self._domain))
        records: dict[int, list[bytes]] = {TXT: [*_text_records(service.texts, ttl)]}
        if not service.host:
            return dict.fromkeys(names, records)
        address = _ip_address(service.host)
        host = service.host
        if address:
            dashed = address.exploded.replace(".", "-").replace(":", "-")
            host = f"{dashed}.addr.{self._domain}"
        try:
            target = encode_name(host)
        except ValueError:
            return {}
        where = address_record(address, ttl) if address else record(CNAME, ttl, target)
        records[kind_of(where)] = [where]
        records[SRV] = [service_record(service.priority, service.weight, service.port, target, ttl)]
        entry: dict[bytes, Records] = dict.fromkeys(names, records)
        if address:
            entry[target] = {kind_of(where): [where]}
            back = [record(PTR, ttl, one) for one in self._encoded([name])]
            entry[encode_name(address.reverse_pointer)] = {PTR: back[-1:]}
        return entry

    def encode_reverse(self, path: Sequence[str], value: str) -> Entry:
        """The host of an address, from SkyDNS's directory for reverse names: `/skydns/arpa/in-addr/10/0/0/1`."""
        service = read_service(path, value)
        with suppress(ValueError):
            if service and service.host:
                pointer = record(PTR, service.ttl or self._ttl, encode_name(service.host))
                return {encode_name(".".join(reversed(path)) + ".arpa"): {PTR: [pointer]}}
        return {}

    def _encoded(self, names: Iterable[str]) -> Iterator[bytes]:
        """Without names that DNS can't express. Programs ask for other letters than ASCII in Punycode, or in UTF-8."""
        for name in names:
            with suppress(ValueError):
                yield encode_name(f"{name}.{self._domain}")
            if not name.isascii():
                with suppress(ValueError):
                    yield encode_name(f"{name}.{self._domain}".encode("idna").decode())


def _text_records(texts: Iterable[str], ttl: int) -> Iterator[bytes]:
    for text in texts:
        with suppress(ValueError):
            yield text_record(text, ttl)


def _ip_address(host: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(host)
    except ValueError:
        return None


def _skydns_fields(value: str) -> dict[str, Any]:
    """Empty for the other formats."""
    if not value.startswith("{"):
        return {}
    try:
        fields = json.loads(value)
    except (ValueError, RecursionError):
        return {}
    return {} if "address" in fields else fields


def _number(fields: dict[str, Any], name: str, largest: int) -> int:
    """Returns 0 if the field is missing or invalid."""
    value = fields.get(name)
    return value if type(value) is int and 0 <= value <= largest else 0
