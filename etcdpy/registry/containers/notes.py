"""What DNS must know about a container beyond its entry: its IPv6 address, and plain names that its id doesn't tell.

registrator's format has room for one address and nothing else. A second entry would be a second instance for every load
balancer, also if the program listens only on IPv4. So in all formats, these notes are in the registrar's claims."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from etcdpy.registry.formats import plain_names
from etcdpy.registry.instance import Instance, Notes

IPV6: Final = "ipv6:"
NAMES: Final = "names:"
"""In the claims, the key of the entry follows these words."""


def write_notes(key: str, instance: Instance) -> dict[str, str]:
    """Empty for most containers."""
    ipv6, names = instance.notes
    claims = {IPV6 + key: ipv6} if ipv6 else {}
    if names is not None and sorted(names) != plain_names(instance.name, instance.id):
        claims[NAMES + key] = "\n".join(names)
    return claims


def claimed_key(name: str) -> str:
    """The entry that a claim or a note is about."""
    return name.removeprefix(IPV6).removeprefix(NAMES)


def read_notes(claims: Mapping[str, object], below: str) -> dict[tuple[str, str], Notes]:
    """By the key of the entry, and its address with the port. Two registrars may want the same key. A user who may
    write only below one prefix has no say about another one."""
    texts = {name: value for name, value in claims.items() if isinstance(value, str)}
    keys = {key for name in texts if (key := claimed_key(name)) != name and key in texts and key.startswith(below)}
    return {
        (key, texts[key]): Notes(
            texts.get(IPV6 + key, ""), tuple(texts[NAMES + key].splitlines()) if NAMES + key in texts else None
        )
        for key in keys
    }
