"""The changes that make the destination equal to the source: found by comparing two trees, or from events.

A list of changes has one change for each key. Removals come first, and a directory comes before its contents."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple, TypeAlias

from etcdpy.client import Event
from etcdpy.client.watching import REMOVALS
from etcdpy.mirror.tree import Entry, Tree, entry_of, is_within, parents

NEGLIGIBLE_SECONDS: Final = 2.0
"""Servers show remaining times in whole seconds. So the same time may differ by this."""


class Remove(NamedTuple):
    """Removes a key with everything in it."""

    key: str


class Write(NamedTuple):
    """Writes a file, or makes a directory."""

    key: str
    entry: Entry


class Renew(NamedTuple):
    """Changes only the time at which an existing key expires. Watches of files get no event for this."""

    key: str
    entry: Entry


Change: TypeAlias = Remove | Write | Renew


def between(source: Tree, destination: Tree) -> list[Change]:
    """The changes that make `destination` equal to `source`."""
    removed: dict[str, Remove] = {}
    for key, entry in destination.items():
        wanted = source.get(key)
        is_gone = wanted is None or (wanted.value is None) != (entry.value is None)
        if is_gone and removed.keys().isdisjoint(parents(key)):
            removed[key] = Remove(key)
    present = {
        key: entry
        for key, entry in destination.items()
        if not removed or (key not in removed and removed.keys().isdisjoint(parents(key)))
    }
    filled = {key.rpartition("/")[0] for key in source}
    changes: list[Change] = [*removed.values()]
    for key, entry in source.items():
        found = present.get(key)
        if found is None:
            if entry.value is not None or entry.ends is not None or key not in filled:
                changes.append(Write(key, entry))  # other directories are made with their first key
        elif found.value != entry.value or (entry.ends is None and found.ends is not None):
            changes.append(Write(key, entry))
        elif not lasts_as_long(entry, found):
            changes.append(Renew(key, entry))
    return changes


def of_events(events: Iterable[Event], time: float) -> list[Change]:
    """The combined effect of several events. `time` is the time at which they arrived. A directory that was made
    for a key which is gone again may be missing, until the trees are compared."""
    removed: dict[str, bool] = {}
    """Whether a directory was removed. A file that was removed and written again is only written: it never vanishes."""
    written: dict[str, Write] = {}
    for event in events:
        key = event.node.key
        if event.action in REMOVALS:
            if event.node.dir:
                written = {name: write for name, write in written.items() if not is_within(name, key)}
            written.pop(key, None)
            removed[key] = event.node.dir or removed.get(key, False)
            continue
        written[key] = Write(key, entry_of(event.node, time))
        if event.previous is not None and event.previous.dir != event.node.dir:
            removed[key] = True
        elif not removed.get(key, True):
            del removed[key]
    return [*map(Remove, removed), *written.values()]


def lasts_as_long(one: Entry, other: Entry) -> bool:
    if one.ends is None or other.ends is None:
        return one.ends is other.ends
    return abs(one.ends - other.ends) <= NEGLIGIBLE_SECONDS
