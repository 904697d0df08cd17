"""The view of `Discovery` on the copy of the registry: the instances by name, and their changes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal, NamedTuple
from weakref import WeakSet

from etcdpy.registry.formats import read
from etcdpy.registry.instance import PASSING, Instance
from etcdpy.registry.lookup import Lookup
from etcdpy.registry.maintenance import marked


def read_instance(
    path: Sequence[str], value: str, *, key_ttl: int | None = None, maintenance: str | None = None
) -> Instance | None:
    """The `Encode` for views of instances. A key directly in the prefix belongs to no service."""
    found = read("/".join(path[:-1]), path[-1], value) if path[1:] else None
    return found and marked(found, maintenance)


def read_if_mentioned(name: str, path: Sequence[str], value: str, **details: Any) -> Instance | None:
    """Like `read_instance`, but skip parsing an entry that can't have this lower-case name."""
    may_have_name = name in "/".join(path).lower() or name in value.lower() or "\\" in value
    return read_instance(path, value, **details) if may_have_name else None


class Catalogue:
    """Lists each instance once: under `name`, or without one, under the first of the instance's names."""

    def __init__(self, name: str | None = None) -> None:
        self._name = name
        self._services: dict[str, dict[str, Instance]] = {}
        """For each service its instances, by key."""
        self._names: dict[str, str] = {}
        """The service of each key."""
        self.lookup = Lookup(name)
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
        for changed in self.lookup.put(key, entry):
            names = self.lookup.names_of(changed)
            if not names:
                self._show(changed, None)
            elif self._name:
                self._show(changed, self.lookup.entries[changed])
            else:
                self._show(changed, self.lookup.under(names[0], changed))

    def _show(self, key: str, entry: Instance | None) -> None:
        old = self._names.pop(key, None)
        if not old and not entry:
            return
        if entry:
            self._names[key] = name = self._name or entry.name
            self._services.setdefault(name, {})[key] = entry
        if old and old != self._names.get(key):
            del self._services[old][key]
            if not self._services[old]:
                del self._services[old]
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
