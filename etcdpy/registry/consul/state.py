"""The instances of the catalog, their indexes, and the queries that wait for a change."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Collection
from typing import Final

from etcdpy.registry.consul.documents import Listing
from etcdpy.registry.consul.hosts import Claim, Hosts
from etcdpy.registry.instance import Instance
from etcdpy.registry.lookup import Lookup

EVERYTHING: Final = ""
"""In the place of a service's name, it stands for the whole catalog."""

REMEMBERED: Final = 10_000
"""The number of services without instances that keep an index of their own."""


class State:
    """Names of services match in either case, as in Consul. An instance is found by each name that it owns. The whole
    catalog has it once, under the first of them, so that no program scrapes it twice."""

    def __init__(self) -> None:
        self.is_complete = False
        self.waiting = 0
        """The number of queries that wait."""
        self._listings: dict[str, Listing] = {}
        """By key."""
        self._services: dict[str, dict[str, Listing]] = {}
        self._names: dict[str, list[str]] = {}
        """For each key, where it is in `_services`."""
        self._lookup = Lookup()
        self._hosts = Hosts()
        self._unknown_index = _clock()
        """The index of each service that isn't in `_indexes`."""
        self._indexes = {EVERYTHING: self._unknown_index}
        self._waiters: dict[str, set[asyncio.Future[None]]] = {}

    def listings(self, name: str = EVERYTHING) -> Collection[Listing]:
        return (self._services.get(name.lower(), {}) if name else self._listings).values()

    def index(self, name: str = EVERYTHING) -> int:
        return self._indexes.get(name.lower(), self._unknown_index)

    def put(self, key: str, entry: Instance | frozenset[Claim] | None) -> None:
        if isinstance(entry, Instance) or (entry is None and key not in self._hosts):
            changed: Collection[str] = self._lookup.put(key, entry)
        else:
            changed = self._hosts.put(key, entry or frozenset())
        for one in changed:
            self._list(one)

    def _list(self, key: str) -> None:
        old = {name: self._services[name][key] for name in self._names.get(key, ())}
        new = {name: self._lookup.under(name, key) for name in self._lookup.names_of(key)}
        first = self._listings.get(key)
        host = self._hosts.address(key, self._lookup.entries[key]) if new else ""
        if new == {name: one.instance for name, one in old.items()} and (not first or first.host_address == host):
            return
        index = max(self.index() + 1, _clock())
        for name, instance in new.items():
            self._services.setdefault(name, {})[key] = Listing(instance, first.created if first else index, index, host)
        for name in old.keys() - new.keys():
            del self._services[name][key]
            if not self._services[name]:
                del self._services[name]
        if new:
            self._names[key], self._listings[key] = [*new], self._services[next(iter(new))][key]
        else:
            del self._names[key], self._listings[key]
        self._announce({*old, *new, EVERYTHING}, index)

    def _announce(self, names: Collection[str], index: int) -> None:
        for changed in names:
            self._indexes[changed] = index
            for waiter in self._waiters.pop(changed, ()):
                if not waiter.done():
                    waiter.set_result(None)
        if len(self._indexes) > len(self._services) + REMEMBERED:
            self._indexes = {one: self._indexes[one] for one in (EVERYTHING, *self._services)}
            self._unknown_index = index

    async def wait(self, name: str, index: int, seconds: float) -> None:
        """Returns when the index of the service is above this one, or after the time. An index from the future is
        that of another run, so the next change ends the wait."""
        name, index = name.lower(), min(index, self.index(name))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self.index(name) <= index:
                    await self._next_change(name)

    async def _next_change(self, name: str) -> None:
        waiter = asyncio.get_running_loop().create_future()
        waiters = self._waiters.setdefault(name, set())
        waiters.add(waiter)
        self.waiting += 1
        try:
            await waiter
        finally:
            self.waiting -= 1
            waiters.discard(waiter)
            if not waiters and self._waiters.get(name) is waiters:
                del self._waiters[name]


def _clock() -> int:
    """Has 14 digits until the year 2286."""
    return time.time_ns() // 100_000
