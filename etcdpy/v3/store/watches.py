"""All watches, and their way through the history.

The history is the queue: a watcher only remembers the first revision that it hasn't read. So a slow client costs no
memory, and its watch ends only if compaction overtakes it. `read` returns whole revisions, so a revision is never
split.

The watchers of a key are found by the key itself, by its prefixes, and in a list of all other ranges. So a change costs
little, even if thousands of prefixes are watched.
"""

from __future__ import annotations

from typing import Final, TypeAlias

from etcdpy.v3.commands import OPEN_END
from etcdpy.v3.errors import COMPACTED, EMPTY_WATCH_RANGE, RequestError
from etcdpy.v3.store.history import Slot
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.watcher import Event, Watcher

REVISIONS_AT_ONCE: Final = 1000
BYTES_AT_ONCE: Final = 1 << 20

_Groups: TypeAlias = dict[bytes, dict[Watcher, None]]  # a group is used as an ordered set


class Events:
    """The next events of a watch, maybe none. With them, the client knows everything up to `revision`."""

    __slots__ = ("events", "revision")

    def __init__(self, events: list[Event], revision: int) -> None:
        self.events = events
        self.revision = revision


class Watches:
    def __init__(self) -> None:
        self.count = 0
        self._keys: _Groups = {}
        self._prefixes: dict[int, _Groups] = {}  # by their length
        self._ranges: _Groups = {}  # all in one group

    def add(self, watcher: Watcher, keys: Keyspace) -> None:
        """A watch from a past revision has unread events immediately, without a call of `on_events`."""
        if watcher.end not in (b"", OPEN_END) and watcher.key >= watcher.end:
            raise RequestError(EMPTY_WATCH_RANGE)
        if watcher.start < 0:
            raise RequestError(COMPACTED)
        if watcher.start <= keys.revision:
            watcher.unread = watcher.start
        watcher.active = True
        groups, name = self._place(watcher)
        groups.setdefault(name, {})[watcher] = None
        self.count += 1

    def remove(self, watcher: Watcher) -> None:
        """Ends the watch. May be called twice."""
        if not watcher.active:
            return
        watcher.active = False
        groups, name = self._place(watcher)
        del groups[name][watcher]
        if not groups[name]:
            del groups[name]
        if not self._prefixes.get(len(name), True):
            del self._prefixes[len(name)]
        self.count -= 1

    def notify(self, slot: Slot) -> None:
        """Called after each revision, with its changes."""
        records = slot if isinstance(slot, list) else [slot]
        for record in records:
            for watcher in self._watching(record.key):
                if not watcher.unread and watcher.active and watcher.wants(record):
                    self._wake(watcher, record.mod_revision)

    def catch_up(self, revision: int, keys: Keyspace) -> None:
        """Called after a snapshot has replaced the keys. `revision` is the newest one before it."""
        groups = (self._keys, *self._prefixes.values(), self._ranges)
        for watcher in [watcher for names in groups for group in names.values() for watcher in group]:
            first = max(revision + 1, watcher.start)
            if not watcher.unread and watcher.active and first <= keys.revision:
                self._wake(watcher, first)

    def read(
        self, watcher: Watcher, keys: Keyspace, revisions: int = REVISIONS_AT_ONCE, bytes: int = BYTES_AT_ONCE
    ) -> Events:
        """Reads at most `revisions` revisions, and ends after the one that exceeds `bytes`. There is more to read while
        `watcher.unread` is not 0. Raises RequestError if compaction has overtaken the watch."""
        revision = watcher.unread
        if not revision:
            return Events([], keys.revision)
        if revision < keys.compacted:
            raise RequestError(COMPACTED)
        events: list[Event] = []
        for slot in keys.history.some(revision, revisions):
            records = slot if isinstance(slot, list) else [slot]
            for record in records:
                if watcher.wants(record):
                    event = watcher.event(record, keys.compacted)
                    events.append(event)
                    bytes -= event.size
            revision += 1
            if bytes <= 0:
                break
        watcher.unread = revision if revision <= keys.revision else 0
        return Events(events, revision - 1)

    def _wake(self, watcher: Watcher, revision: int) -> None:
        if revision >= watcher.start:
            watcher.unread = revision
            watcher.on_events()

    def _watching(self, key: bytes) -> list[Watcher]:
        """A copy, because `on_events` may begin and end watches."""
        groups = [self._keys.get(key), self._ranges.get(b"")]
        for length, prefixes in self._prefixes.items():
            if length <= len(key):
                groups.append(prefixes.get(key[:length]))
        return [watcher for group in groups if group for watcher in group]

    def _place(self, watcher: Watcher) -> tuple[_Groups, bytes]:
        key, end = watcher.key, watcher.end
        if not end:
            return self._keys, key
        prefix = b"" if (key, end) == (b"\0", OPEN_END) else key
        if end == _end_of_prefix(prefix):
            return self._prefixes.setdefault(len(prefix), {}), prefix
        return self._ranges, b""


def _end_of_prefix(prefix: bytes) -> bytes:
    """The end of the range of all keys with this prefix."""
    prefix = prefix.rstrip(b"\xff")
    return prefix[:-1] + bytes((prefix[-1] + 1,)) if prefix else OPEN_END
