"""All watches, and their way through the history.

The history is the queue: a watcher only remembers the first revision that it hasn't read. So a slow client costs no
memory. A compaction doesn't end a watch that has begun before it, until the memory of its unread events is freed.
`read` returns whole revisions, so a revision is never split.
"""

from __future__ import annotations

from typing import Any, Final

from etcdpy.v3.commands import OPEN_END
from etcdpy.v3.errors import COMPACTED, EMPTY_WATCH_RANGE, RequestError
from etcdpy.v3.store.history import Slot
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.record import Record
from etcdpy.v3.store.runs import LARGE, Runs
from etcdpy.v3.store.watch_index import Group, WatchIndex
from etcdpy.v3.store.watcher import EVENT_BYTES, Event, Watcher, previous_of

REVISIONS_AT_ONCE: Final = 1000
BYTES_AT_ONCE: Final = 1 << 20
CHANGES_AT_ONCE: Final = 10_000

MAX_SHARED: Final = 256
"""So many results of `read` are kept for watchers that will ask for the same."""


class Events:
    """The next events of a watch, maybe none. With them, the client knows everything up to `revision`.

    A record with version 0 is a deletion. `previous` has the pair before each record, if the watch asked for them.
    Equal watches get the same object, so the caller can keep its encodings in `encoded`.
    """

    __slots__ = ("encoded", "previous", "records", "revision")

    def __init__(self, records: list[Record], revision: int, previous: list[Record | None] | None = None) -> None:
        self.records = records
        self.revision = revision
        self.previous = previous
        self.encoded: dict[Any, Any] = {}

    @property
    def events(self) -> list[Event]:
        previous = self.previous
        return [Event(record, previous[place] if previous else None) for place, record in enumerate(self.records)]


class Watches:
    def __init__(self) -> None:
        self.count = 0
        self._all: Group = {}
        self._of_puts = WatchIndex()
        self._of_deletions = WatchIndex()
        self._shared: dict[tuple[Any, ...], Events] = {}

    def add(self, watcher: Watcher, keys: Keyspace) -> None:
        """A watch from a past revision has unread events immediately, without a call of `on_events`."""
        if watcher.end not in (b"", OPEN_END) and watcher.key >= watcher.end:
            raise RequestError(EMPTY_WATCH_RANGE)
        if watcher.start < 0:
            raise RequestError(COMPACTED)
        if watcher.start <= keys.revision:
            watcher.unread = watcher.start
        watcher.active, watcher.compacted = True, keys.compacted
        self._all[watcher] = None
        for index in self._indexes(watcher):
            index.add(watcher)
        self.count += 1

    def remove(self, watcher: Watcher) -> None:
        """Ends the watch. May be called twice."""
        if not watcher.active:
            return
        watcher.active = False
        del self._all[watcher]
        for index in self._indexes(watcher):
            index.remove(watcher)
        self.count -= 1

    def count_slow(self) -> int:
        """The number of watchers with unread events."""
        return len([watcher for watcher in self._all if watcher.unread])

    def need_history(self, keys: Keyspace, revision: int) -> bool:
        """Whether freeing the memory up to this revision would take unread events, or their previous pairs."""
        return any(keys.cut < one.unread <= revision and one.compacted < revision for one in self._all)

    def forget_shared(self) -> None:
        """Frees the events that were kept for equal watchers."""
        self._shared.clear()

    # Changes

    def notify(self, slot: Slot, runs: Runs | None = None) -> None:
        """Called after each revision, with its changes. With the `runs` of a large one, it is faster."""
        if not isinstance(slot, list):
            for watcher in [watcher for group in self._groups(slot) for watcher in group]:
                if not watcher.unread and watcher.wants(slot):
                    self._wake(watcher, slot.mod_revision)
            return
        for watcher in self._candidates(slot):
            if not watcher.unread and (watcher.wants(slot[0]) or _wants_any(watcher, slot, runs)):
                self._wake(watcher, slot[0].mod_revision)

    def catch_up(self, revision: int, keys: Keyspace) -> None:
        """Called after a snapshot has replaced the keys. `revision` is the newest one before it."""
        self.forget_shared()
        for watcher in list(self._all):
            first = max(revision + 1, watcher.start)
            if not watcher.unread and first <= keys.revision:
                self._wake(watcher, first)

    def _candidates(self, records: list[Record]) -> list[Watcher]:
        """A copy, because `on_events` may begin and end watches."""
        if len(records) >= self.count:
            return list(self._all)
        groups = {id(group): group for record in records for group in self._groups(record)}
        return [watcher for group in groups.values() for watcher in group]

    def _groups(self, record: Record) -> list[Group]:
        return (self._of_puts if record.version else self._of_deletions).groups(record.key)

    def _indexes(self, watcher: Watcher) -> list[WatchIndex]:
        return ([] if watcher.no_put else [self._of_puts]) + ([] if watcher.no_delete else [self._of_deletions])

    def _wake(self, watcher: Watcher, revision: int) -> None:
        if watcher.active and revision >= watcher.start:
            watcher.unread = revision
            watcher.on_events()

    # Reading

    def read(
        self, watcher: Watcher, keys: Keyspace, revisions: int = REVISIONS_AT_ONCE, bytes: int = BYTES_AT_ONCE
    ) -> Events:
        """Reads at most `revisions` revisions, and ends after the one that exceeds `bytes`. There is more to read while
        `watcher.unread` is not 0. Raises RequestError if compaction has overtaken the watch."""
        revision = watcher.unread
        if not revision:
            return Events([], keys.revision)
        if revision < watcher.compacted or (revision < keys.compacted and revision <= keys.cut):
            raise RequestError(COMPACTED)
        compacted = max(watcher.compacted, keys.cut, revision - 1)
        asked = (revision, compacted, watcher.key, watcher.end, watcher.prev_kv, watcher.no_put, watcher.no_delete)
        events = self._shared.get(asked)
        if events is None:
            events = _next_events(watcher, keys, revisions, bytes)
            if watcher.prev_kv:
                events.previous = [previous_of(record, compacted) for record in events.records]
            if self.count > 1 and events.records:
                if len(self._shared) >= MAX_SHARED:
                    self.forget_shared()
                self._shared[asked] = events
        watcher.unread = events.revision + 1 if events.revision < keys.revision else 0
        return events


def _wants_any(watcher: Watcher, records: list[Record], runs: Runs | None) -> bool:
    if runs is None:
        return any(watcher.wants(record) for record in records)
    return bool(_spans(watcher, runs))


def _spans(watcher: Watcher, runs: Runs) -> list[tuple[int, int]]:
    return runs.spans(watcher.key, watcher.end, not watcher.no_delete, not watcher.no_put)


def _next_events(watcher: Watcher, keys: Keyspace, revisions: int, bytes_left: int) -> Events:
    records: list[Record] = []
    revision, visited = watcher.unread, 0
    for slot in keys.history.some(revision, revisions):
        before = len(records)
        if not isinstance(slot, list):
            if watcher.wants(slot):
                records.append(slot)
        elif len(slot) <= LARGE:
            records += [record for record in slot if watcher.wants(record)]
            visited += len(slot)
        else:
            for first, last in _spans(watcher, keys.history.runs(revision)):
                records += slot[first:last]
            visited += len(slot)
        while before < len(records) and bytes_left > 0:
            bytes_left -= _size(records[before], watcher.prev_kv)
            before += 1
        revision += 1
        if bytes_left <= 0 or visited >= CHANGES_AT_ONCE:
            break
    return Events(records, revision - 1)


def _size(record: Record, prev_kv: bool) -> int:
    """The approximate number of bytes in a message."""
    previous = record.previous if prev_kv else None
    return EVENT_BYTES + len(record.key) + len(record.value) + (len(previous.value) if previous is not None else 0)
