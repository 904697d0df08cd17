"""All versions of all keys.

`living` has the newest version of each key that exists, and `deleted` the deletion of each key that only older
revisions know. Both keep their keys in order. Only new and deleted keys change this order.

Writes belong to the next revision until `commit` ends it. Reads see them immediately.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator
from typing import Final

from etcdpy.server.snapshot_rows import collector_off
from etcdpy.server.v3.store.history import History, Slot
from etcdpy.server.v3.store.leases import Leases
from etcdpy.server.v3.store.milestones import VERSIONS_APART, Milestones
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.runs import LARGE, Runs
from etcdpy.server.v3.store.sorted_records import SortedRecords

# The memory for a key without its name, and for each of its versions without the value, as measured with a million
# keys.
KEY_BYTES: Final = 130
VERSION_BYTES: Final = 170

HUGE_DELETION: Final = 30_000
"""The lists and tombstones of so many keys are hidden from the garbage collector: see `process/garbage.py`."""


class Keyspace:
    """`revision` is the newest one, and `compacted` the oldest one that can be read (-1: all). `bytes` is the
    approximate memory for all versions, and `living_bytes` for those in `living`. Compaction has freed the versions
    before the changes up to the revision `cut`. For the last of these, `uncut` has the rest. When it has
    none, `trimmed` is that revision, too."""

    def __init__(self) -> None:
        self.revision = 1
        self.next_revision = 2
        self.compacted = -1
        self.sub_revisions_from = 0
        """The sub-revisions of older versions count as 0, because members of version 0.4 may have lost them."""
        self.cut = 0
        self.trimmed = 0
        self.freed = 0  # the number of versions that compaction has freed
        self.uncut: Iterator[Record] = iter(())
        self.living = SortedRecords()
        self.deleted = SortedRecords()
        self.history = History()
        self.milestones = Milestones()
        self.leases = Leases()
        self.bytes = 0
        self.living_bytes = 0
        self.changes: list[Record] = []
        """The writes since the last `commit`."""
        self._known_runs: dict[int, int] = {}

    @property
    def visible_revision(self) -> int:
        """The revision that reads see. As in etcd, it is already the next one if something has changed."""
        return self.next_revision if self.changes else self.revision

    def put(self, key: bytes, value: bytes, lease: int, existing: Record | None) -> None:
        """`existing` is the living version of the key. The lease must exist, or be 0."""
        revision = self.next_revision
        if existing is None:
            record = self._created(key, value, lease, revision)
        else:
            if lease or existing.lease:
                lease = self.leases.move(existing.key, existing.lease, lease)
            created, version = existing.create_revision, existing.version + 1
            record = Record(existing.key, value, created, revision, version, lease, existing, len(self.changes))
            self.living_bytes += len(value) - len(existing.value)
            if version % VERSIONS_APART == 0:
                self.milestones.add(record)
        self.living.put(record)
        self.bytes += VERSION_BYTES + len(value)
        self.changes.append(record)

    def delete(self, existing: Record) -> None:
        """`existing` is a living version."""
        self.living.remove(existing.key)
        self.deleted.put(self._tombstones([existing])[0])

    def delete_all(self, records: list[Record]) -> None:
        """Like `delete` for living versions in the order of their keys, but faster if there are many."""
        if len(records) == 1:
            self.delete(records[0])
        elif len(records) < HUGE_DELETION:
            self._delete_several(records)
        else:
            with collector_off():
                self._delete_several(records)
                gc.freeze()

    def _delete_several(self, records: list[Record]) -> None:
        if len(records) > LARGE:
            self._known_runs[len(self.changes)] = len(self.changes) + len(records) - 1
        self.living.remove_all([record.key for record in records])
        self.deleted.add_all(self._tombstones(records))

    def commit(self) -> Slot | None:
        """Ends the revision, and returns its changes. If there are none, the revision stays the same."""
        changes = self.changes
        if not changes:
            return None
        slot: Slot
        if len(changes) == 1:
            slot = changes.pop()
        else:
            slot = changes
            self.changes = []
        self.history.append(slot)
        if self._known_runs:
            self.history.keep_runs(Runs(changes, self._known_runs))
            self._known_runs.clear()
        self.revision = self.next_revision
        self.next_revision += 1
        return slot

    def _created(self, key: bytes, value: bytes, lease: int, revision: int) -> Record:
        deletion = self.deleted.get(key)
        if deletion is None:
            self.bytes += KEY_BYTES + len(key)
        else:
            key = deletion.key
            self.deleted.remove(key)
            if deletion.previous is not None:
                self.milestones.add(deletion)
        if lease:
            lease = self.leases.move(key, 0, lease)
        self.living_bytes += KEY_BYTES + len(key) + VERSION_BYTES + len(value)
        return Record(key, value, revision, revision, 1, lease, deletion, len(self.changes))

    def _tombstones(self, records: list[Record]) -> list[Record]:
        revision, size = self.next_revision, 0
        for record in records:
            size += len(record.key) + len(record.value)
            if record.lease:
                self.leases.move(record.key, record.lease, 0)
        tombstones = [Record(record.key, b"", 0, revision, 0, 0, record) for record in records]
        self.living_bytes -= size + (KEY_BYTES + VERSION_BYTES) * len(records)
        self.bytes += VERSION_BYTES * len(records)
        self.changes += tombstones
        return tombstones
