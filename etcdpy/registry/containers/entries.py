"""The entries of a registrar: compares those that it keeps with those that there should be."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass, replace
from functools import partial
from posixpath import dirname
from typing import Final

from etcdpy.client import AsyncClient, EtcdError, KeyNotFound
from etcdpy.client.recipes.keeping import REFRESHES_PER_TTL
from etcdpy.registry.containers import leftovers
from etcdpy.registry.containers.kept import Kept, removed
from etcdpy.registry.containers.notes import claimed_key, write_notes
from etcdpy.registry.entry import LOOK_SECONDS, Entry
from etcdpy.registry.formats import Format, entry_value, id_with, key_of, write
from etcdpy.registry.instance import Instance
from etcdpy.registry.v3.layouts import V3Settings

log = logging.getLogger(__name__)

CLOSING_SECONDS: Final = 4.0
"""For each of two steps. `docker stop` kills a container after 10 s."""

CHECK_SHARE: Final = 0.8
"""Of the time in which a deleted entry must be back. The rest is for the write."""


@dataclass(frozen=True, slots=True)
class Layout:
    """How the entries look in the store, and how long they live."""

    prefix: str
    format: Format = Format.REGISTRATOR
    ttl: int | None = 60
    refresh: float | None = None
    """The time in seconds between two refreshes. By default, a third of the TTL."""
    v3: V3Settings | None = None
    """If these have no `v2_prefix`, there are no v2 entries."""


def refresh_within(seconds: float, ttl: int | None, refresh: float | None) -> float:
    """The time between two refreshes with which a deleted entry is back within these seconds."""
    return min(refresh or (ttl / REFRESHES_PER_TTL if ttl else LOOK_SECONDS), CHECK_SHARE * seconds)


class Entries:
    def __init__(self, etcd: AsyncClient, layout: Layout, changed: Callable[[], None] = lambda: None) -> None:
        """`changed` is called when `update` must run again."""
        self.may_refresh = asyncio.Event()
        """While it is clear, nothing is refreshed, so that all entries expire."""
        self._etcd = etcd
        self._layout = layout
        self._changed = changed
        self._refresh = layout.refresh
        self._kept: dict[str, Kept] = {}
        self._claims: Kept | None = None
        self._claimed: leftovers.Claims = {}
        self._inherited: leftovers.Claims = {}
        """The claims of earlier registrars of the same daemon."""
        self._inherited_at = 0
        """The store's index when they were read."""
        self._awaiting: set[str] = set()
        """The inherited entries that `begin` has left for `update` to take over, or to remove after new ones."""
        self._spares: leftovers.Spares = lambda _: False
        self._spared: leftovers.Claims = {}
        """The inherited claims that stay until the next `begin`."""
        self._taken: set[str] = set()
        """The keys that belong to other daemons. Our instances with these keys get a longer id."""
        self._mark = ""
        """What these ids get."""

    @property
    def errors(self) -> list[EtcdError]:
        """For each key that isn't up to date, the reason."""
        return [kept.error for kept in (*self._kept.values(), self._claims) if kept and kept.error]

    def check_within(self, seconds: float) -> None:
        """A deleted entry is noticed at its next refresh. For the entries from now on, this is within the time."""
        self._refresh = refresh_within(seconds, self._layout.ttl, self._layout.refresh)

    def refresh_now(self) -> None:
        for kept in self._kept.values():
            kept.refresh_now()

    async def begin(
        self,
        daemon: str,
        wanted: Collection[Instance],
        *,
        witnesses: Collection[str] = (),
        spares: leftovers.Spares = lambda _: False,
    ) -> None:
        """Removes what an earlier registrar of the same daemon has left behind. `daemon` is `ID` or `ID@ADDRESS`.
        Claims under the id alone are its own, too, and so are those with another address that have a witness."""
        prefix = self._layout.prefix
        key, stem = (leftovers.claims_key(prefix, name) for name in (daemon, daemon.partition("@")[0]))
        everybody, self._inherited_at = await leftovers.read_claims_and_index(self._etcd, prefix)
        own = {
            name: claims
            for name, claims in everybody.items()
            if name in (key, stem) or (name.startswith(f"{stem}@") and not claims.keys().isdisjoint(witnesses))
        }
        self._inherited = {entry: place for claims in own.values() for entry, place in claims.items()}
        self._mark = hashlib.sha256(daemon.encode()).hexdigest()[:6]
        self._taken |= {self._key(one) for one in wanted if self._key(self._moved(one)) in self._inherited}
        self._spares = spares
        self._spared = {entry: place for entry, place in self._inherited.items() if spares(str(place))}
        keys = self.values_of(wanted).keys()
        growing = {dirname(key) for key in keys - self._inherited.keys() - self._kept.keys()}
        replaced = {key for key in self._inherited.keys() - self._spared.keys() if dirname(key) in growing}
        self._awaiting = ((keys & self._inherited.keys()) | replaced) - self._kept.keys()
        for name in own:
            await leftovers.remove_claimed(self._etcd, name, {*self._awaiting, *self._kept, *self._spared})
        if self._claims is None or self._claims.key != key:
            if self._claims:
                self._claims.leave()
            self._claims, self._claimed = self._keep(key, json.dumps(self._inherited)), {}
            await self._claims.stored()
        for name in own.keys() - {key}:
            with contextlib.suppress(KeyNotFound):
                await self._etcd.delete(name)

    async def remove_registrators(self, host: str) -> None:
        """Removes what registrator has left behind on this host."""
        await leftovers.remove_registrators(self._etcd, self._layout.prefix, host, self._kept, self._spares)

    async def update(self, wanted: Collection[Instance], *, witnesses: Collection[str] = (), host: str = "") -> None:
        """Writes, changes and removes entries until there are exactly these. `host` is the address of the host, if the
        entries don't have it."""
        self._taken &= {self._key(one) for one in wanted}
        wanted = self.placed(wanted)
        values = self._values(wanted)
        self._claimed |= {key: self._inherited[key] for key in self._awaiting - values.keys()}
        claims = {self._key(one): write(one, Format.REGISTRATOR) for one in wanted}
        notes = {name: text for one in wanted for name, text in write_notes(self._key(one), one).items()}
        await self._claim(claims | notes, witnesses, host)
        self._kept = {key: kept for key, kept in self._kept.items() if not kept.has_ended}
        for key, value in values.items():
            if key in self._kept:
                self._kept[key].set(value)
            else:
                log.info("%s: registered as %s", key, self._claimed[key])
                self._add(key, value, host)
        old = (self._kept.keys() | self._awaiting) - values.keys()
        if old and await self._are_stored(values):
            self._give_up(old & self._awaiting, host)
            for key in old & self._kept.keys():
                self._kept[key].remove()

    def leave(self, instances: Iterable[Instance]) -> None:
        """Leaves these entries to their TTL."""
        for instance in self.placed(instances):
            self._awaiting.discard(self._key(instance))
            if kept := self._kept.pop(self._key(instance), None):
                log.info("%s: left to its TTL", kept.key)
                kept.leave()

    def leave_all(self) -> None:
        for kept in (*self._kept.values(), self._claims):
            if kept:
                kept.leave()

    async def close(self) -> None:
        """Removes all entries."""
        self.may_refresh.set()
        self._give_up(set(self._awaiting))
        if not await removed(self._kept.values(), CLOSING_SECONDS):
            log.warning("the cluster didn't remove all entries in time")
        elif self._claims:
            await removed([self._claims], CLOSING_SECONDS)
        self.leave_all()  # what is left would go on with a closed client

    def placed(self, instances: Iterable[Instance]) -> list[Instance]:
        """The instances with the ids of their entries."""
        return [self._moved(one) if self._key(one) in self._taken else one for one in instances]

    def values_of(self, instances: Iterable[Instance]) -> dict[str, str]:
        """The entries that `update` would write, by key."""
        return self._values(self.placed(instances))

    async def _are_stored(self, keys: Iterable[str]) -> bool:
        """New entries are written before old ones go. Otherwise, a renamed container's service would be missing for a
        moment, and resolvers would remember that. False if a key is taken: the next `update` writes another one."""
        for key in keys:
            if (kept := self._kept.get(key)) and not kept.is_stored:
                await kept.stored()
        return self._taken.isdisjoint(keys)

    def _add(self, key: str, value: str, host: str) -> None:
        self._awaiting.discard(key)
        self._kept[key] = self._keep(key, value, self._may_take)
        if host:
            self._kept[key].call_at_end(self._changed)  # to drop its claim

    def _give_up(self, keys: set[str], host: str = "") -> None:
        """Removes inherited entries instead of taking them over. Their claims stay until then."""
        for key in keys:
            self._claimed[key] = self._inherited[key]
            self._add(key, "", host)
            self._kept[key].remove()

    async def _claim(self, claims: leftovers.Claims, witnesses: Collection[str], host: str) -> None:
        """Notes new keys before they are written. Old ones stay until then. With `host`, they go with their entries,
        because the catalog would otherwise find two hosts for a container that has moved."""
        assert self._claims is not None
        kept = {key for key, one in self._kept.items() if not one.has_ended} - self._taken
        kept = (kept | self._awaiting) - claims.keys()
        new = self._spared | {name: text for name, text in self._claimed.items() if claimed_key(name) in kept} | claims
        has_old_notes = any(claimed_key(name) in claims for name in self._claimed.keys() - claims.keys())
        if host:
            new[leftovers.HOST] = host
        if new != self._claimed and (host or has_old_notes or not claims.items() <= self._claimed.items()):
            self._claimed = new
            self._claims.set(json.dumps(self._claimed | dict.fromkeys(witnesses, "")))
            await self._claims.stored()

    async def _may_take(self, key: str) -> bool:
        """Whether to replace what is at the key. The entry of another daemon's container stays, and so does a
        directory. Then our instance gets a longer id."""
        assert self._claims is not None
        node = await self._etcd.get(key, quorum=True)
        place = leftovers.place_in(node)
        if not node.dir and (place is None or place == self._inherited.pop(key, None)):
            return True
        others = await leftovers.read_claims(self._etcd, self._layout.prefix)
        others.pop(self._claims.key, None)
        if not node.dir and all(claims.get(key) != place for claims in others.values()):
            return True
        if key not in self._taken:
            log.warning("%s has another owner, so this instance's ID gets the suffix -%s", key, self._mark)
            self._taken.add(key)
            self._changed()
        return False

    def _moved(self, instance: Instance) -> Instance:
        return replace(instance, id=id_with(instance.id, self._mark))

    def _key(self, instance: Instance) -> str:
        return key_of(self._layout.prefix, instance.name, instance.id)

    def _values(self, instances: Iterable[Instance]) -> dict[str, str]:
        found = ((self._key(one), entry_value(one, self._layout.format)) for one in instances)
        return {key: value for key, value in found if value is not None}

    def _keep(self, key: str, value: str, may_take: Callable[[str], Awaitable[bool]] | None = None) -> Kept:
        entry = Entry(self._etcd.session, key, ttl=self._layout.ttl, refresh=self._refresh, replaces=not may_take)
        place = self._inherited.get(key)
        remove = None if place is None else partial(leftovers.remove_entry, self._etcd, key, place, self._inherited_at)
        return Kept(self._etcd, entry, value, self.may_refresh, may_take, remove)
