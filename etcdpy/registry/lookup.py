"""Finds instances by name, for `Discovery`, the `service` commands and the catalog.

The name in an entry's key is only one of its names. A container with two ports is stored as `shop-api-80` and
`shop-api-443`, but users know it as `shop-api`, `api.shop` or `shop-api-1`. So a lookup returns the entries that own
the name by the rules of `naming.py`, which DNS applies, too. Names are case-insensitive."""

from __future__ import annotations

from dataclasses import replace

from etcdpy.registry.instance import Instance
from etcdpy.registry.naming import Owners, bids_of


class Lookup:
    def __init__(self, only: str | None = None) -> None:
        """With `only`, all other names are ignored."""
        self.entries: dict[str, Instance] = {}
        """By key. Includes the entries that have lost all their names to others."""
        self._only = only and only.lower()
        self._owners = Owners()

    def put(self, key: str, entry: Instance | None) -> list[str]:
        """Replace or remove an entry. Returns its key, and those of the entries that have gained or lost a name."""
        bids = [bid for bid in bids_of(entry) if self._only in (None, bid.name.lower())] if entry else []
        if entry and bids:
            self.entries[key] = entry
        else:
            self.entries.pop(key, None)
        return [key, *self._owners.put(key, bids)]

    def names_of(self, key: str) -> list[str]:
        """Return the names that lead to an entry, in lower case. The name in its key comes first."""
        return sorted(self._owners.owned_by(key), key=lambda name: name != self.entries[key].name.lower())

    def under(self, name: str, key: str) -> Instance:
        """Return an entry as an instance of one of its names."""
        entry = self.entries[key]
        return entry if entry.name.lower() == name else replace(entry, name=name)
