"""The v3 keys of an instance.

| format | key | value |
|---|---|---|
| coredns | `/skydns/internal/services/<name>/<id>` | `{"host":"10.0.0.1","port":80,"ttl":5,"group":"<name>"}` |
| grpc | `services/<name>/<id>` | `{"Op":0,"Addr":"10.0.0.1:80","Metadata":null}` |"""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from etcdpy.registry.formats import DOMAIN, SERVICES, SKYDNS, V3_FORMATS, Format, Formats, key_of, skydns_directory
from etcdpy.registry.instance import PASSING, Instance, with_port

RECORD_TTL: Final = 5
"""As in our DNS server. Without one, CoreDNS lets its clients keep an answer for 30 s or more."""
LONGEST_TTL: Final = 9_000_000_000
"""etcd's limit for a lease."""

LONGEST_LABEL: Final = 63
LONGEST_ID: Final = 56
"""This leaves room for the ending of `beside`."""
LONGEST_NAME: Final = 127
"""The target of an SRV record is the whole key as a name, which has at most 253 characters."""

WILDCARD: Final = "any"
_LABEL: Final = re.compile(r"[a-z0-9_-]+")


@dataclass(frozen=True, slots=True)
class V3Layout:
    formats: frozenset[Format] = V3_FORMATS
    services: str = SERVICES
    """The directory of gRPC's keys, and of the marks of disabled instances."""
    records: str = skydns_directory(DOMAIN)
    """The directory of CoreDNS's keys."""

    @classmethod
    def of(cls, formats: frozenset[Format], prefix: str | None, domain: str | None) -> Self:
        """A prefix below `/skydns` is a domain. A `domain` that begins with `/` is a directory, for a CoreDNS with
        another `path`. Raises ValueError."""
        prefix = f"/{(prefix or SERVICES).strip('/')}"
        services, records = (SERVICES, prefix) if prefix.startswith(f"{SKYDNS}/") else (prefix, None)
        if domain is not None:
            records = domain.rstrip("/") if domain.startswith("/") else skydns_directory(domain)
            if not all(_is_label(part, LONGEST_LABEL) for part in records.split("/")[1:] or [""]):
                raise ValueError(f"domain {domain!r}: expected a domain such as {DOMAIN}")
        return cls(formats, services, records or skydns_directory(DOMAIN))

    def prefix(self, format: Format) -> str:
        """The beginning of all keys of the format."""
        return f"{self.services}/".lstrip("/") if format is Format.GRPC else f"{self.records}/"

    def key(self, format: Format, name: str, id: str) -> str:
        """With an empty id, the beginning of all keys of the service."""
        if format is Format.GRPC:  # for the target `etcd:///services/web`, the resolver reads `services/web/`
            return key_of(self.services, name, id).removeprefix("/")
        return key_of(self.records, "/".join(reversed(dns_name(name).split("."))), id and id_label(id))

    def entries(self, instance: Instance) -> Iterator[tuple[str, str]]:
        """The keys with their values. Neither reader knows health, so a critical instance has none."""
        if instance.health != PASSING:
            return
        if Format.COREDNS in self.formats:
            # The keys of `admin.web` are below those of `web`. The group keeps them out of its answers.
            for id, host in ((instance.id, instance.address), (f"{instance.id}:ipv6", instance.notes.ipv6)):
                record = {"host": host, "port": instance.port, "ttl": RECORD_TTL, "group": dns_name(instance.name)}
                if host:
                    yield self.key(Format.COREDNS, instance.name, id), json.dumps(record, separators=(",", ":"))
        if Format.GRPC in self.formats and instance.protocol == "tcp":
            # Go's gRPC compares metadata with `==`, which panics for a JSON object. So there are no tags.
            update = {"Op": 0, "Addr": with_port(instance.address, instance.port), "Metadata": None}
            yield self.key(Format.GRPC, instance.name, instance.id), json.dumps(update, separators=(",", ":"))


class V3Settings(NamedTuple):
    layout: V3Layout
    v2_prefix: str | None
    """The directory of the v2 entries of the same instances, if they have any."""
    ttl: int
    refresh: float | None = None
    """The time in seconds between two renewals. By default, a third of the TTL."""


def v3_settings(
    formats: Formats, prefix: str, domain: str | None, ttl: int | None, refresh: float | None = None
) -> V3Settings | None:
    """Returns None without a format of v3. Raises ValueError."""
    if domain is not None and Format.COREDNS not in formats.v3:
        raise ValueError(f"domain {domain!r} is only for the format coredns")
    if not formats.v3:
        return None
    if not ttl:
        raise ValueError(f"ttl {ttl!r}: the formats coredns and grpc need a TTL, because their keys are on a lease")
    if isinstance(ttl, int) and ttl > LONGEST_TTL:
        raise ValueError(f"ttl {ttl}: a lease lasts at most {LONGEST_TTL:,} seconds")
    return V3Settings(V3Layout.of(formats.v3, prefix, domain), prefix if formats.v2 else None, ttl, refresh)


def place_in(value: bytes) -> str:
    """The address and the port in a value of either format. Empty for any other value."""
    try:
        fields = json.loads(value)
        return str(fields["Addr"]) if "Addr" in fields else with_port(fields["host"], fields["port"])
    except (ValueError, LookupError, TypeError):
        return ""


def dns_name(name: str) -> str:
    """The name of a service in DNS. CoreDNS looks for lower case only, and programs ask in Punycode."""
    name = name.lower()
    with contextlib.suppress(UnicodeError):
        encoded = name.encode("idna").decode()
        if len(encoded) <= LONGEST_NAME and all(_is_label(part, LONGEST_LABEL) for part in encoded.split(".")):
            return encoded
    return _label(name, LONGEST_LABEL)


def id_label(id: str) -> str:
    """`db-1` stays as it is. `host:web.1:80` becomes `host-web-1-80-` and a hash, which keeps different ids apart."""
    return id if _is_label(id, LONGEST_ID) else _label(id, LONGEST_ID)


def beside(key: str, value: str) -> str:
    """Another key for an entry whose own key is taken."""
    return f"{key}-{_hash(value)}"


def _is_label(text: str, longest: int) -> bool:
    return len(text) <= longest and text != WILDCARD and _LABEL.fullmatch(text) is not None


def _label(text: str, longest: int) -> str:
    ending = _hash(text)
    stem = "-".join(re.findall(r"[a-z0-9]+", text.lower()))[: longest - len(ending) - 1].rstrip("-")
    return f"{stem}-{ending}".removeprefix("-")


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:6]
