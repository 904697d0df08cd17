"""Brings changes of the source to the destination: whole trees, events, and TTLs that clients have extended."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final

from etcdpy.client import AsyncClient, EtcdError, Event, Resync, Unavailable
from etcdpy.client.flow import now
from etcdpy.client.watching import REMOVALS
from etcdpy.mirror.changes import Change, Renew, Write, between, of_events
from etcdpy.mirror.destination import Destination
from etcdpy.mirror.following import Arrival
from etcdpy.mirror.record import KEY, spared
from etcdpy.mirror.refused import Refused
from etcdpy.mirror.source import Sizes, look, read_tree
from etcdpy.mirror.tree import Tree, is_listed, is_within, tree_of
from etcdpy.mirror.writing import place_of

KEYS_AT_ONCE: Final = 2000
IN_ORDER_KEYS_AT_ONCE: Final = 200
"""They are written one after the other, and TTLs are extended only between the blocks."""

NAMES_AT_ONCE: Final = 200_000
"""The record has the names of the keys that are written next, up to this number of characters."""

LOOK_EVERY_SECONDS: Final = 0.5
EXTENDED_SECONDS: Final = 1.0
"""A key that ends this much later than expected was extended by a client. Less is due to whole seconds."""

HOLD_SECONDS: Final = 15.0
"""While the source does not answer, nothing expires there. So keys that would expire here get this time, again and
again."""


class Copying:
    def __init__(self, source: AsyncClient, destination: Destination, roots: tuple[str, ...], seen: int) -> None:
        self.destination = destination
        self.seen = seen
        """The largest index of the source so far."""
        self.applied = dict.fromkeys(roots, 0)
        """For each root, the index of its last change that is at the destination."""
        self.left = 0
        """The number of changes that are still to be written now."""
        self.since = float("inf")
        """When the oldest of them arrived."""
        self._source = source
        self._sizes = Sizes()
        self._looked_at = 0.0
        self.damaged: set[str] = set()
        """The roots that must be copied again, because a late removal has deleted newer keys."""

    async def accept(self, arrivals: Collection[Arrival]) -> None:
        """Raises Refused if the source has lost data: the destination must not lose it, too."""
        events: list[Arrival] = []
        self.since = min((arrival.time for arrival in arrivals), default=self.since)
        for arrival in arrivals:
            if isinstance(arrival.change, Resync):
                events = [event for event in events if event.root != arrival.root]
                self.advance(arrival.root, arrival.change.index)
                await self._synchronise(arrival.root, tree_of(arrival.change.node, arrival.time))
            else:
                events.append(arrival)
        changed = sorted((one.change for one in events if isinstance(one.change, Event)), key=lambda event: event.index)
        self.damaged.update(root for event in changed for root in self.applied if self._removes_newer(event, root))
        for event in events:
            self.advance(event.root, event.change.index)
        await self.write(of_events(changed, events[-1].time if events else 0.0))
        await self._repair()
        self.since = float("inf")

    async def write(self, changes: list[Change]) -> None:
        """Makes the changes at the destination. Removals must come first."""
        self.left = len(changes)
        for block in _blocks(sorted(changes, key=place_of)):
            await self.destination.write(block, self.seen)
            self.left -= len(block)
            await self.keep_alive()

    @property
    def seconds_until_look(self) -> float:
        """The time until `keep_alive` has something to do."""
        left = self.destination.lifetimes.seconds_left(now())
        return max(left, self._looked_at + LOOK_EVERY_SECONDS - now(), 0.0)

    async def keep_alive(self) -> None:
        """Extends the TTLs that clients have extended at the source."""
        if self.seconds_until_look > 0:
            return
        due = self.destination.lifetimes.due(now())
        for root in self.applied:
            keys = [key for key in due if is_listed(key, root)]
            if not keys:
                continue
            for block in _blocks(await self._renewals(root, keys)):
                await self.destination.write(block, self.seen)
        self._looked_at = now()

    def _removes_newer(self, event: Event, root: str) -> bool:
        """Each root has its own watch. So the removal of a directory may arrive after later changes of another root."""
        key = event.node.key
        overlaps = is_within(root, key) or (event.node.dir and is_listed(key, root))
        return event.action in REMOVALS and overlaps and event.index < self.applied[root]

    async def _repair(self) -> None:
        for root in [*self.damaged]:
            try:
                await look(self._source, [KEY])  # a short question first, because the renewals must not wait long
                reading = await read_tree(self._source, root)
            except Unavailable:
                return
            self._check_index(root, reading.store_index)
            await self._synchronise(root, reading.tree)
            self.damaged.remove(root)

    async def _synchronise(self, root: str, source: Tree) -> None:
        self._sizes.count(source)
        destination = await self.destination.read(root)
        foreign = self.destination.foreign(destination)
        await self.write(between(spared(source, foreign), spared(destination, foreign)))
        lifetimes = self.destination.lifetimes
        for key, entry in source.items():
            if entry.ends is not None and key in destination and key not in lifetimes:
                lifetimes.written(key, destination[key], destination[key].modified, now())

    def advance(self, root: str, index: int) -> None:
        """Remembers that the destination has, or will have next, everything up to this index."""
        self._check_index(root, index)
        self.applied[root] = index
        self.seen = max(self.seen, index)

    def _check_index(self, root: str, index: int) -> None:
        if index < self.applied[root] or (not self.applied[root] and index < self.seen):
            raise Refused(
                f"the source has lost data: its index went back from {self.seen} to {index}. "
                "The destination keeps the data. To copy the source as it is now, use an empty destination."
            )

    async def _renewals(self, root: str, keys: list[str]) -> list[Change]:
        try:
            present = await look(self._source, self._sizes.cover(keys, root))
        except EtcdError:
            held_until = now() + HOLD_SECONDS
            entries = {key: self.destination.lifetimes[key].entry for key in keys}
            return [Renew(key, one._replace(ends=max(one.ends or 0.0, held_until))) for key, one in entries.items()]
        self._sizes.count(present)
        return [change for key in keys for change in self._renewal(key, present)]

    def _renewal(self, key: str, present: Tree) -> Iterator[Change]:
        lifetimes, entry = self.destination.lifetimes, present.get(key)
        known = lifetimes[key]
        ends = known.entry.ends or 0.0
        if entry is not None and entry.ends is not None and entry.ends > ends + EXTENDED_SECONDS:
            if entry.value is None and ends < now():  # the directory has expired here, with everything in it
                yield from (Write(one, found) for one, found in present.items() if is_within(one, key))
            else:
                yield Renew(key, entry)
        elif entry is None and ends + HOLD_SECONDS < now():
            lifetimes.forget(key)  # an event has removed it, or its directory
        else:
            lifetimes.written(key, known.entry, known.modified, now())


def _blocks(changes: Iterable[Change]) -> Iterator[list[Change]]:
    block: list[Change] = []
    names = 0
    for change in changes:
        most = IN_ORDER_KEYS_AT_ONCE if place_of(change) else KEYS_AT_ONCE
        if block and (len(block) >= most or names + len(change.key) > NAMES_AT_ONCE):
            yield block
            block, names = [], 0
        block.append(change)
        names += len(change.key)
    if block:
        yield block
