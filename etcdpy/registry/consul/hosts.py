"""The hosts of containers that are registered with their own address: `etcdpyctl registrar -internal`.

The plain formats have no room for a second address. It is in the claims of the registrar."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from etcdpy.registry.containers.leftovers import DIRECTORY, HOST, claims_in
from etcdpy.registry.copy import Encode
from etcdpy.registry.instance import Instance, with_port


class Claim(NamedTuple):
    """The entry at this key, while it has this address and port, belongs to the host with this address."""

    key: str
    place: str
    host: str


def claims_directories(prefixes: Iterable[str]) -> dict[str, Encode]:
    """For `Copy`. The view gets a set of `Claim` for each registrar."""
    parents = (f"/{prefix.strip('/')}".rstrip("/") for prefix in prefixes)
    return {f"{parent}/{DIRECTORY}": partial(_read, f"{parent}/") for parent in parents}


def _read(below: str, path: Sequence[str], value: str, **_: object) -> frozenset[Claim]:
    """A user who may write only below one prefix has no say about another one."""
    claims = claims_in(value)
    host = claims.get(HOST)
    if not host or not isinstance(host, str):
        return frozenset()
    return frozenset(
        Claim(key, place, host) for key, place in claims.items() if key.startswith(below) and isinstance(place, str)
    )


class Hosts:
    def __init__(self) -> None:
        self._of_registrar: dict[str, frozenset[Claim]] = {}
        self._of_entry: dict[str, list[Claim]] = {}
        """Two registrars may want the same key."""

    def __contains__(self, registrar: str) -> bool:
        return registrar in self._of_registrar

    def address(self, key: str, instance: Instance) -> str:
        """Empty if no registrar tells it."""
        place = with_port(instance.address, instance.port)
        return next((one.host for one in self._of_entry.get(key, ()) if one.place == place), "")

    def put(self, registrar: str, claims: frozenset[Claim]) -> set[str]:
        """Replaces the claims at this key. Returns the keys of the entries that may have another host."""
        old = self._of_registrar.pop(registrar, frozenset())
        if claims:
            self._of_registrar[registrar] = claims
        for claim in claims - old:
            self._of_entry.setdefault(claim.key, []).append(claim)
        for claim in old - claims:
            self._of_entry[claim.key].remove(claim)
            if not self._of_entry[claim.key]:
                del self._of_entry[claim.key]
        return {claim.key for claim in claims ^ old}
