"""Gives applied entries to a reader that is no member. It keeps nothing for the reader.

Ids, indexes and terms don't identify a history: a restored or emptied cluster can repeat all three. So a `Cursor` also
has the cluster time of the last entry that has one, in nanoseconds. A snapshot's header keeps it beyond a compaction.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from cluster.applier import Applier
from cluster.codec import prefix_of, unpack_value
from cluster.members.membership import Membership
from cluster.storage.durable import DurableStorage
from cluster.storage.failures import DataCorrupt
from cluster.storage.snapshot_files import Snapshotter
from raft.errors import Compacted
from raft.messages import Entry, EntryType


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


class CommittedLog:
    """The methods raise Compacted if the entries are gone, and Unavailable while they wait for the disk."""

    def __init__(self, storage: DurableStorage, files: Snapshotter, applier: Applier, membership: Membership) -> None:
        self.applier = applier
        self._storage = storage
        self._files = files
        self._membership = membership

    def cursor_at(self, index: int) -> Cursor:
        try:
            return Cursor(self._membership.cluster_id, index, self._storage.term(index), self._stamp_at(index))
        except DataCorrupt as damage:
            raise Compacted(str(damage)) from damage

    def verify(self, cursor: Cursor) -> None:
        """Call it after a ReadIndex, so that no reader is ahead of this member. Raises OtherHistory."""
        is_foreign = cursor.cluster_id != self._membership.cluster_id or cursor.raft_index > self.applier.applied_index
        if is_foreign or cursor != self.cursor_at(cursor.raft_index):
            raise OtherHistory

    def after(self, index: int, max_entries: int, max_bytes: int) -> Sequence[Entry]:
        last = min(self.applier.applied_index, self._storage.last_index, index + max_entries)
        return self._storage.entries(index + 1, last + 1, max_bytes) if last > index else ()

    def _stamp_at(self, index: int) -> int:
        storage = self._storage
        for earlier in range(index, storage.first_index - 1, -1):
            if stamp_ns := stamp_of(storage.entries(earlier, earlier + 1, 0)[0]):
                return stamp_ns
        snapshot = storage.snapshot()
        if snapshot is None or snapshot.index > index:
            raise Compacted(f"the time of entry {index} is no longer known")
        return int(unpack_value(self._files.open_reader(snapshot).header)[1])
