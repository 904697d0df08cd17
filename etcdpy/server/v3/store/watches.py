"""All watches, and their way through the history.

The history is the queue: a watcher only remembers the first revision that it hasn't read. So a slow client costs no
memory. A compaction doesn't end a watch that has begun before it: its unread events are saved before `trim` frees the
history, up to `MAX_SAVED_BYTES` for all watches. `read` returns whole revisions, so a revision is never split.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any, Final

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.errors import COMPACTED, EMPTY_WATCH_RANGE, RequestError
from etcdpy.server.v3.store.history import Slot
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.runs import Runs
from etcdpy.server.v3.store.unread import next_records, spans
from etcdpy.server.v3.store.watch_index import Group, WatchIndex
from etcdpy.server.v3.store.watcher import Events, Watcher

REVISIONS_AT_ONCE: Final = 1000
BYTES_AT_ONCE: Final = 128 << 10
MAX_SAVED_BYTES = 128 << 20
"""Above this, the watches that have saved most lose their events. One revision may be larger."""

MAX_SHARED: Final = 256
"""So many results of `read` are kept for watchers that will ask for the same."""


class Watches:
    def __init__(self) -> None:
        self.count = 0
        self.saved_bytes = 0
        self._saving: dict[Watcher, int] = {}  # and its bytes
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
        self._drop_saved(watcher)
        del self._all[watcher]
        for index in self._indexes(watcher):
            index.remove(watcher)
        self.count -= 1

    def count_slow(self) -> int:
        """The number of watchers with unread events."""
        return len([watcher for watcher in self._all if watcher.unread])

    def need_history(self, keys: Keyspace, revision: int) -> bool:
        """Whether freeing the memory up to this revision would take unread events, or their previous pairs."""
        return any(_needs_history(one, keys, revision) for one in self._all)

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
        if watcher.saved:
            return self._take_saved(watcher, watcher.saved)
        if not watcher.unread:
            return Events([], keys.revision)
        events = self._from_history(watcher, keys, revisions, bytes)
        if events.revision < keys.revision:
            watcher.unread = events.revision + 1
        else:
            watcher.unread, watcher.is_busy = 0, False
        return events

    def _from_history(self, watcher: Watcher, keys: Keyspace, revisions: int, bytes: int) -> Events:
        revision = watcher.unread
        if revision < watcher.compacted or (revision < keys.compacted and revision <= keys.cut):
            raise RequestError(COMPACTED)
        compacted = max(watcher.compacted, keys.cut, revision - 1)
        asked = (revision, compacted, watcher.key, watcher.end, watcher.prev_kv, watcher.no_put, watcher.no_delete)
        events = self._shared.get(asked)
        if events is None:
            records, last = next_records(watcher, keys, revisions, bytes)
            events = Events(records, last, [] if watcher.prev_kv else None, compacted)
            if self.count > 1 and records:
                if len(self._shared) >= MAX_SHARED:
                    self.forget_shared()
                self._shared[asked] = events
        return events

    # Events that outlive a compaction

    def save_unread(self, keys: Keyspace, revision: int) -> Iterator[None]:
        """Steps after which no watch needs the history up to this revision, unless its events have found no room."""
        for watcher in list(self._all):
            while watcher.active and _needs_history(watcher, keys, revision) and watcher.unread >= watcher.compacted:
                first = watcher.unread
                events = self._from_history(watcher, keys, REVISIONS_AT_ONCE, BYTES_AT_ONCE)
                yield from events.completed()
                if watcher.active and watcher.unread == first and not self._save(watcher, events):
                    break
                yield None
            yield None

    def _save(self, watcher: Watcher, events: Events) -> bool:
        """Returns False if there is no room."""
        if events.records and not events.keepers and self.saved_bytes > MAX_SAVED_BYTES:
            had_saved = watcher in self._saving
            self._make_room()
            if had_saved and watcher not in self._saving:
                return False
        watcher.unread = events.revision + 1
        if events.records:
            if watcher.saved is None:
                watcher.saved = deque()
            watcher.saved.append(events)
            self._saving[watcher] = self._saving.get(watcher, 0) + events.size
            self.saved_bytes += 0 if events.keepers else events.size
            events.keepers += 1
        return True

    def _make_room(self) -> None:
        for watcher in sorted(self._saving, key=self._saving.__getitem__, reverse=True):
            if self.saved_bytes <= MAX_SAVED_BYTES * 3 // 4:
                break
            self._drop_saved(watcher)

    def _drop_saved(self, watcher: Watcher) -> None:
        """The watcher goes back to the history, and ends if that is gone."""
        saved = watcher.saved
        if saved:
            watcher.unread = saved[0].records[0].mod_revision
            while saved:
                self._take_saved(watcher, saved)

    def _take_saved(self, watcher: Watcher, saved: deque[Events]) -> Events:
        events = saved.popleft()
        events.keepers -= 1
        self.saved_bytes -= 0 if events.keepers else events.size
        self._saving[watcher] -= events.size
        if not saved:
            del self._saving[watcher]
        return events


def _needs_history(watcher: Watcher, keys: Keyspace, revision: int) -> bool:
    return keys.cut < watcher.unread <= revision and watcher.compacted < revision


def _wants_any(watcher: Watcher, records: list[Record], runs: Runs | None) -> bool:
    if runs is None:
        return any(watcher.wants(record) for record in records)
    return bool(spans(watcher, runs))
