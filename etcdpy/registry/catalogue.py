"""The view of `Discovery` on the copy of the registry: the instances by name, and their changes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple
from weakref import WeakSet

from etcdpy.registry.formats import read
from etcdpy.registry.instance import PASSING, Instance
from etcdpy.registry.maintenance import marked
from etcdpy.registry.naming import Owners, bids_of


def read_instance(
    path: Sequence[str], value: str, *, key_ttl: int | None = None, maintenance: str | None = None
) -> Instance | None:
    """The `Encode` for views of instances. A key directly in the prefix belongs to no service."""
    found = read("/".join(path[:-1]), path[-1], value) if path[1:] else None
    return found and marked(found, maintenance)


class Catalogue:
    def __init__(self) -> None:
        self._services: dict[str, dict[str, Instance]] = {}
        """For each service its instances, by key."""
        self._names: dict[str, str] = {}
        """The service of each key."""
        self._stored: dict[str, Instance] = {}
        """Also the instances in the directory of a name that belongs to others."""
        self._owners = Owners()
        self._readers: WeakSet[Changes] = WeakSet()

    @property
    def names(self) -> list[str]:
        return sorted(self._services)

    def instances(self, name: str) -> list[Instance]:
        return list(self._services.get(name, {}).values())

    def changes(self, *, all: bool = True) -> Changes:
        """The present instances as added ones, and then each change. Without `all`, only of passing instances."""
        changes = Changes(all=all)
        for service in self._services.values():
            for key, instance in service.items():
                changes.add(key, instance)
        self._readers.add(changes)
        return changes

    def put(self, key: str, entry: Instance | None) -> None:
        """Only the bids for the name in the key count, because a reader may follow just that directory."""
        self._stored.pop(key, None)
        if entry:
            self._stored[key] = entry
        bids = [bid for bid in bids_of(entry) if bid.name == entry.name] if entry else []
        for changed in (*self._owners.put(key, bids), key):
            self._show(changed, self._stored[changed] if self._owners.owned_by(changed) else None)

    def _show(self, key: str, entry: Instance | None) -> None:
        if entry:
            self._names[key] = entry.name
            self._services.setdefault(entry.name, {})[key] = entry
        elif name := self._names.pop(key, None):
            del self._services[name][key]
            if not self._services[name]:
                del self._services[name]
        for reader in self._readers:
            reader.add(key, entry)


class Change(NamedTuple):
    """A change to a service instance, yielded by `Discovery.changes`."""

    action: Literal["added", "changed", "removed"]
    """What happened to the instance."""
    instance: Instance
    """The instance after the change. For a removal, the last state that was reported."""


class Changes:
    """Several changes of one instance become one, so a slow reader doesn't need more and more memory. For a reader of
    passing instances, one that becomes critical is removed."""

    def __init__(self, *, all: bool) -> None:
        self._all = all
        self._seen: dict[str, Instance] = {}
        """What the reader knows, by key."""
        self._news: dict[str, Instance | None] = {}
        """The present state of the keys that have changed since. None if the instance is gone."""

    def add(self, key: str, instance: Instance | None) -> None:
        self._news[key] = instance

    def next(self) -> Change | None:
        """Returns None if the reader knows everything."""
        while self._news:
            key = next(iter(self._news))
            old, new = self._seen.pop(key, None), self._news.pop(key)
            if new is not None and (self._all or new.health == PASSING):
                self._seen[key] = new
                if new != old:
                    return Change("changed" if old else "added", new)
            elif old:
                return Change("removed", old)
        return None
