"""Gives applied entries to a reader that is no member.

Ids, indexes and terms don't identify a history: a restored or emptied cluster can repeat all three. So a `Cursor` also
has the cluster time of the last entry that has one, in nanoseconds. A snapshot's header keeps it beyond a compaction.

A reader polls, so it is always a little behind, and a checkpoint drops the whole log. The files must go, because their
space is wanted. So the entries that a reader still lacks move into memory, up to `KEPT_BYTES`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from cluster.applier import Applier
from cluster.codec import prefix_of, unpack_value
from cluster.members.membership import Membership
from cluster.storage.durable import DurableStorage
from cluster.storage.failures import DataCorrupt
from cluster.storage.snapshot_files import Snapshotter
from raft.errors import Compacted
from raft.messages import Entry, EntryType
from raft.rawnode import RawNode
from raft.storage import limit_bytes

KEPT_BYTES: Final = 16 << 20


class Cursor(NamedTuple):
    cluster_id: int
    raft_index: int
    term: int
    stamp_ns: int


class OtherHistory(Exception):
    """The cursor is not from this cluster's log."""


def stamp_of(entry: Entry) -> int:
    """0 for an entry without a time."""
    return prefix_of(entry.data) if entry.type == EntryType.NORMAL and entry.data else 0


class _Tail(NamedTuple):
    """The `entries` after `start` that the storage has dropped."""

    start: Cursor
    entries: list[Entry]

    @property
    def last_index(self) -> int:
        return self.start.raft_index + len(self.entries)

    def cursor_at(self, index: int) -> Cursor:
        entries = self.entries[: index - self.start.raft_index]
        stamp_ns = next(filter(None, map(stamp_of, reversed(entries))), self.start.stamp_ns)
        return Cursor(self.start.cluster_id, index, entries[-1].term if entries else self.start.term, stamp_ns)

    def after(self, index: int) -> list[Entry]:
        return self.entries[index - self.start.raft_index :]


class CommittedLog:
    """The methods raise Compacted if the entries are gone. They also read entries that are applied but unsaved."""

    def __init__(
        self, storage: DurableStorage, files: Snapshotter, applier: Applier, membership: Membership, raw: RawNode
    ) -> None:
        self._raw = raw
        self.applier = applier
        self._storage = storage
        self._files = files
        self._membership = membership
        self._readers: Callable[[], Iterable[Cursor]] = tuple
        self._tail: _Tail | None = None

    def keep_entries_for(self, readers: Callable[[], Iterable[Cursor]]) -> None:
        """`readers` returns the verified cursors from which a reader may still continue."""
        self._readers = readers
        self._storage.before_forgetting(self._keep_tail)

    def _keep_tail(self, last: int) -> None:
        first, tail = self._storage.first_within(last, KEPT_BYTES), self._tail
        if tail is not None and tail.last_index == first - 1:
            first = tail.start.raft_index + 1
        starts = sorted({cursor for cursor in self._readers() if first - 1 <= cursor.raft_index <= last})
        found = None
        if starts:
            with suppress(Compacted):  # a damaged file
                found = _fitting(self._read(starts[0], last), starts)
        self._tail = found

    def _read(self, start: Cursor, last: int) -> _Tail:
        tail = _Tail(start, [])
        while tail.last_index < last:
            tail.entries.extend(self._entries(tail.last_index, last, KEPT_BYTES))
        return tail

    def cursor_at(self, index: int) -> Cursor:
        if self._tail is not None and self._tail.start.raft_index <= index <= self._tail.last_index:
            return self._tail.cursor_at(index)
        try:
            return Cursor(self._membership.cluster_id, index, self._term_at(index), self._stamp_at(index))
        except DataCorrupt as damage:
            raise Compacted(str(damage)) from damage

    def verify(self, cursor: Cursor) -> None:
        """Call it after a ReadIndex, so that no reader is ahead of this member. Raises OtherHistory."""
        is_foreign = cursor.cluster_id != self._membership.cluster_id or cursor.raft_index > self.applier.applied_index
        has_diverged = self.applier.version.term_starts.rules_out(cursor.raft_index, cursor.term, cursor.stamp_ns)
        if is_foreign or has_diverged or cursor != self.cursor_at(cursor.raft_index):
            raise OtherHistory

    def after(self, index: int, max_entries: int, max_bytes: int) -> Sequence[Entry]:
        last = min(self.applier.applied_index, index + max_entries)
        return self._entries(index, last, max_bytes) if last > index else ()

    def _entries(self, index: int, last: int, max_bytes: int) -> Sequence[Entry]:
        if self._tail is not None and self._tail.start.raft_index <= index < self._tail.last_index:
            return limit_bytes(self._tail.after(index)[: last - index], max_bytes)
        saved = self._storage.last_index
        if index >= saved:
            return self._raw.entries(index + 1, last + 1, max_bytes)
        return self._storage.entries(index + 1, min(last, saved) + 1, max_bytes)

    def _term_at(self, index: int) -> int:
        if index > self._storage.last_index:
            return self._entries(index - 1, index, 0)[0].term
        return self._storage.term(index)

    def _stamp_at(self, index: int) -> int:
        storage = self._storage
        for earlier in range(index, storage.first_index - 1, -1):
            if stamp_ns := stamp_of(self._entries(earlier - 1, earlier, 0)[0]):
                return stamp_ns
        if self._tail is not None and self._tail.last_index == storage.first_index - 1:
            return self._tail.cursor_at(self._tail.last_index).stamp_ns
        snapshot = storage.snapshot()
        if snapshot is None or snapshot.index > index:
            raise Compacted(f"the time of entry {index} is no longer known")
        return int(unpack_value(self._files.open_reader(snapshot).header)[1])


def _fitting(tail: _Tail, starts: Sequence[Cursor]) -> _Tail | None:
    """The longest part of the tail that begins at one of the `starts`, and fits into `KEPT_BYTES`."""
    size, first = 0, tail.last_index
    for entry in reversed(tail.entries):
        size += len(entry.data)
        if size > KEPT_BYTES:
            break
        first -= 1
    return next((_Tail(start, tail.after(start.raft_index)) for start in starts if start.raft_index >= first), None)
