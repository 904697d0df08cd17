"""One watch, with its position in the history."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from typing import Any, Final

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store.record import Record, as_of

EVENT_BYTES: Final = 100
EVENTS_AT_ONCE: Final = 1000


class Event:
    """A key that was put, or deleted: then `record.version` is 0. `previous` is the pair before this revision, if the
    watch asked for it. It is None for a new key, and if it is compacted."""

    __slots__ = ("previous", "record")

    def __init__(self, record: Record, previous: Record | None) -> None:
        self.record = record
        self.previous = previous

    @property
    def size(self) -> int:
        """The approximate number of bytes in a message."""
        return event_size(self.record, self.previous)


class Events:
    """The next events of a watch, maybe none. With them, the client knows everything up to `revision`.

    A record with version 0 is a deletion. `previous` has the pair before each record, if the watch asked for them. It
    and `size` are complete only after the steps of `completed`, if one revision has very many events. Equal watches get
    the same object, so the caller can keep its encodings in `encoded`.
    """

    __slots__ = ("_compacted", "_count", "encoded", "keepers", "previous", "records", "revision", "size")

    def __init__(
        self, records: list[Record], revision: int, previous: list[Record | None] | None = None, compacted: int = 0
    ) -> None:
        self.records = records
        self.revision = revision
        self.previous = previous
        self.encoded: dict[Any, Any] = {}
        self.size = 0
        self.keepers = 0  # the watchers that have saved them
        self._compacted = compacted
        self._count = 0
        self._complete_some()

    @property
    def events(self) -> list[Event]:
        previous = self.previous
        return [Event(record, previous[place] if previous else None) for place, record in enumerate(self.records)]

    @property
    def is_complete(self) -> bool:
        return self._count == len(self.records)

    def completed(self) -> Generator[None, None, None]:
        """The history before the events must not be trimmed meanwhile."""
        while not self.is_complete:
            self._complete_some()
            yield None

    def _complete_some(self) -> None:
        previous, first = self.previous, self._count
        self._count = min(first + EVENTS_AT_ONCE, len(self.records))
        for place in range(first, self._count):
            record = self.records[place]
            if previous is not None and place == len(previous):
                previous.append(previous_of(record, self._compacted))
            self.size += event_size(record, None if previous is None else previous[place])


class Watcher:
    """A watch of the range from `key` to `end`, beginning with the revision `start` (0: with the next one).

    `unread` is the first revision that may have unread events, or 0 if there are none. `on_events` is called when this
    changes from 0. This happens while a command is being applied. So `on_events` must be fast, must not raise, and must
    not write to the store. It may begin and end watches. `compacted` was the compacted revision when the watch began.
    `saved` has events before `unread`, whose history a compaction has freed.
    """

    __slots__ = (
        "active", "compacted", "end", "is_busy", "key", "no_delete", "no_put", "on_events", "prev_kv", "saved", "start",
        "unread",
    )  # fmt: skip

    def __init__(
        self,
        key: bytes,
        end: bytes,
        start: int,
        on_events: Callable[[], object],
        prev_kv: bool = False,
        no_put: bool = False,
        no_delete: bool = False,
    ) -> None:
        self.key = key
        self.end = end
        self.start = start
        self.on_events = on_events
        self.prev_kv = prev_kv
        self.no_put = no_put
        self.no_delete = no_delete
        self.active = False
        self.unread = 0
        self.compacted = -1
        self.is_busy = False  # its keys have too many unread versions to follow their chains
        self.saved: deque[Events] | None = None

    def wants(self, record: Record) -> bool:
        if self.no_put if record.version else self.no_delete:
            return False
        key = record.key
        return key == self.key if not self.end else key >= self.key and (self.end == OPEN_END or key < self.end)

    def event(self, record: Record, compacted: int) -> Event:
        return Event(record, previous_of(record, compacted) if self.prev_kv else None)


def previous_of(record: Record, compacted: int) -> Record | None:
    """The pair before the revision of a change. None for a new key, and if it is compacted."""
    revision = record.mod_revision
    return None if record.version == 1 or revision <= compacted else as_of(record.previous, revision - 1)


def event_size(record: Record, previous: Record | None) -> int:
    """The approximate number of bytes in a message."""
    size = EVENT_BYTES + len(record.key) + len(record.value)
    return size if previous is None else size + len(previous.key) + len(previous.value)
