"""A copy of the registered instances in memory, and its changes. `following.py` keeps it up to date."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Literal, NamedTuple
from weakref import WeakSet

from etcdpy.client.values import Event, Node
from etcdpy.client.watching import REMOVALS
from etcdpy.registry.formats import read
from etcdpy.registry.instance import PASSING, Instance
from etcdpy.registry.maintenance import Marks, marked


class Catalogue:
    """The instances below some directories, by the name of their service."""

    def __init__(self, *prefixes: str) -> None:
        self._prefixes = [f"{prefix.rstrip('/')}/" for prefix in prefixes]
        self._services: dict[str, dict[str, Instance]] = {}
        """For each service its instances, by key."""
        self.marks = {prefix: Marks(prefix, partial(self._mark_changed, prefix)) for prefix in self._prefixes}
        """For each directory, the marks of its disabled instances."""
        self._written: dict[str, Instance] = {}
        """The instances without their marks, by key."""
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

    def replace(self, key: str, node: Node | None) -> None:
        """Replaces everything at and below the key by the present state of it, which is None if it doesn't exist."""
        found = dict(self._read(node)) if node else {}
        for old in self._keys_below(key):
            if old not in found:
                self._remove(old)
        for new, instance in found.items():
            self._put(new, instance)

    def apply(self, event: Event) -> None:
        node = event.node
        if node.dir and event.action in REMOVALS:
            self.replace(node.key, None)
        elif found := dict(self._read(node)).get(node.key):
            self._put(node.key, found)
        else:
            self._remove(node.key)

    def _read(self, node: Node) -> Iterator[tuple[str, Instance]]:
        for file in node.files():
            if (place := self._place(file.key)) and (found := read(*place, file.value or "")):
                yield file.key, found

    def _place(self, key: str) -> tuple[str, str] | None:
        """The name of the service and the id of the instance."""
        for prefix in self._prefixes:
            if key.startswith(prefix):
                name, _, id = key.removeprefix(prefix).rpartition("/")
                return (name, id) if name else None
        return None

    def _keys_below(self, key: str) -> list[str]:
        place = self._place(key)
        if place and key in self._services.get(place[0], {}):
            return [key]
        directory = f"{key.rstrip('/')}/"
        return [old for service in self._services.values() for old in service if old.startswith(directory)]

    def _mark_changed(self, prefix: str, name: str) -> None:
        for key in [key for key in self._services.get(name, ()) if key.startswith(prefix)]:
            self._put(key, self._written[key])

    def _put(self, key: str, instance: Instance) -> None:
        self._written[key] = instance
        marks = next(marks for prefix, marks in self.marks.items() if key.startswith(prefix))
        instance = marked(instance, marks.reason(instance.name, instance.id))
        self._services.setdefault(instance.name, {})[key] = instance
        for reader in self._readers:
            reader.add(key, instance)

    def _remove(self, key: str) -> None:
        place = self._place(key)
        service = self._services.get(place[0], {}) if place else {}
        old = service.pop(key, None)
        if old and not service:
            del self._services[old.name]
        if old:
            del self._written[key]
            for reader in self._readers:
                reader.add(key, None)


class Change(NamedTuple):
    """`instance` is the state after the change, or the last state of a removed instance that the reader has seen."""

    action: Literal["added", "changed", "removed"]
    instance: Instance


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
