"""One watch, with its position in the history."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from etcdpy.v3.commands import OPEN_END
from etcdpy.v3.store.record import Record, as_of

EVENT_BYTES: Final = 100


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
        previous = len(self.previous.key) + len(self.previous.value) if self.previous else 0
        return EVENT_BYTES + len(self.record.key) + len(self.record.value) + previous


class Watcher:
    """A watch of the range from `key` to `end`, beginning with the revision `start` (0: with the next one).

    `unread` is the first revision that may have unread events, or 0 if there are none. `on_events` is called when this
    changes from 0. This happens while a command is being applied. So `on_events` must be fast, must not raise, and must
    not write to the store. It may begin and end watches. `compacted` was the compacted revision when the watch began.
    """

    __slots__ = ("active", "compacted", "end", "key", "no_delete", "no_put", "on_events", "prev_kv", "start", "unread")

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
