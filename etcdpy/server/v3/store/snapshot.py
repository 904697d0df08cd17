"""Saves the versioned store in a snapshot, and loads it.

The format, version 1, is a stream of msgpack values:

    {"format": "etcdpy versioned store", "version": 1, "revision": r, "compacted": c}
    "leases"     [id, TTL, deadline] or [id, TTL, deadline, is_prolonged] ...
    "keys"       [key, value, create_revision, mod_revision, version, lease] ...
    "compacted"  [key, value, create_revision, mod_revision, version, lease] ...
    "changes"    [[key, value, lease] or [key], ...] ...
    "end"        [number of leases, of keys, of changes in the compacted revision, of later revisions]

`keys` has the keys as they were at the compacted revision, in their order. `compacted` has the changes of this
revision, for watches that begin there. `changes` has a row for each later revision, and a row has several changes if a
transaction made them. A change with only a key is a deletion. Loading repeats these changes. Without a compaction,
`keys` is empty. A lease has the fourth field if it is prolonged (true), or awaits the time for that (false). Neither
happens before version 0.4. From 0.5 on, the header may have `"lease_time": [counted_ns, await_time]`, and a row
ends with its sub-revision, unless that is 0 or follows from its place in `compacted`.

Equal stores give equal bytes, no matter how much memory `compaction` has freed already. The snapshot file has
checksums, so this module checks only for other versions and for incomplete data.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final

from etcdpy.server.snapshot_rows import (
    PAUSE,
    ArrayOf,
    SnapshotFormatError,
    collector_off,
    expect,
    packed,
    rows_until,
    sorted_rows,
    unpacked,
)
from etcdpy.server.v3.store.frozen import FrozenKeys
from etcdpy.server.v3.store.history import History
from etcdpy.server.v3.store.keyspace import KEY_BYTES, VERSION_BYTES, Keyspace
from etcdpy.server.v3.store.leases import Lease, Leases
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.sorted_records import SortedRecords

FORMAT: Final = "etcdpy versioned store"
VERSION: Final = 1


def dump(keys: Keyspace) -> Iterator[bytes]:
    """Yields small pieces. The store must not change until the last piece."""
    return filter(None, dump_frozen(FrozenKeys(keys)))


def dump_frozen(keys: FrozenKeys) -> Iterator[bytes]:
    """Each piece takes little time, and some are empty. `keys` lets go of each version that is written."""
    return packed(_values(keys))


def load(pieces: Iterable[bytes | memoryview]) -> Keyspace:
    """Raises SnapshotFormatError."""
    with collector_off():
        return _Loading(unpacked(pieces)).keys


def _values(keys: FrozenKeys) -> Iterator[Any]:
    for _ in keys.collect():
        yield PAUSE
    counts = len(keys.leases), len(keys.kept), len(keys.at_first), keys.revision - keys.first
    lease_time = {"lease_time": (keys.leases_counted_ns, keys.leases_await_time)} if keys.leases_counted_ns else {}
    yield {"format": FORMAT, "version": VERSION, "revision": keys.revision, "compacted": keys.compacted, **lease_time}
    yield "leases"
    for lease in sorted_rows(keys.leases):
        yield lease if lease is PAUSE or lease[3] or keys.leases_await_time else lease[:3]
    yield "keys"
    keys.kept.reverse()
    while keys.kept:
        record = keys.kept.pop()
        yield row_of(record, keys.sub_revision(record) if record.mod_revision < keys.first else 0)
    yield "compacted"
    keys.at_first.reverse()
    for place in range(len(keys.at_first)):
        record = keys.at_first.pop()
        yield row_of(record, record.sub_revision if record.sub_revision > place else 0)
    yield "changes"
    later = keys.later
    later.reverse()
    while later:
        count = _changes_in_revision(later)
        if count == 1:
            yield (_change(later.pop()),)
            continue
        yield ArrayOf(count)
        for _ in range(count):
            yield _change(later.pop())
    yield "end"
    yield counts


def _changes_in_revision(records: list[Record]) -> int:
    """The number of records at the end of the list that have the revision of the last one."""
    count, revision = 1, records[-1].mod_revision
    while count < len(records) and records[-1 - count].mod_revision == revision:
        count += 1
    return count


def row_of(record: Record, sub_revision: int) -> Any:
    row: Any = record.key, record.value, record.create_revision, record.mod_revision, record.version, record.lease
    return (*row, sub_revision) if sub_revision else row


def _change(record: Record) -> Any:
    return (record.key, record.value, record.lease) if record.version else (record.key,)


class _Loading:
    """Creates the state from the values of the stream. The keys are sorted at the end."""

    def __init__(self, values: Iterator[Any]) -> None:
        header = _checked_header(next(values, None))
        self.keys = keys = Keyspace()
        keys.living, keys.deleted = SortedRecords(is_sorted=False), SortedRecords(is_sorted=False)
        self._ended: list[Lease] = []
        expect("leases", values)
        rows = list(rows_until("keys", values))
        keys.leases = Leases(Lease(*row) for row in rows)
        await_time = any(len(row) > 3 and not row[3] for row in rows)
        keys.leases.counted_ns, keys.leases.await_time = header.get("lease_time", (0, await_time))
        leases = len(keys.leases)
        living = self._take_keys(rows_until("compacted", values))
        compacted = self._take_compacted(header["compacted"], rows_until("changes", values))
        changes = self._take_changes(rows_until("end", values))
        found = (leases, living, compacted, changes)
        if next(values, None) != found or keys.revision != header["revision"]:
            raise SnapshotFormatError(f"the store snapshot has {found} rows, but its end has other numbers")
        for lease in self._ended:
            keys.leases.remove(lease)
        keys.living.sort()
        keys.deleted.sort()

    def _take_keys(self, rows: Iterable[Any]) -> int:
        keys = self.keys
        for row in rows:
            key, value, created, modified, version, lease = row[:6]
            if created == modified:
                modified = created  # uses the same object for both numbers, which saves memory
            lease = keys.leases.move(key, 0, self._known(lease))
            keys.living.put(Record(key, value, created, modified, version, lease, None, row[6] if len(row) > 6 else 0))
            keys.bytes += KEY_BYTES + len(key) + VERSION_BYTES + len(value)
        keys.living_bytes = keys.bytes
        return len(keys.living)

    def _take_compacted(self, revision: int, rows: Iterable[Any]) -> int:
        """Uses the records of `keys` again, except for versions that ended in the same revision."""
        keys = self.keys
        keys.compacted = revision
        changes: list[Record] = []
        for row in rows:
            record = keys.living.get(row[0])
            if record is None or row_of(record, 0) != row[:6]:
                record = Record(*row[:6])
                if keys.living.get(record.key) is None:
                    keys.deleted.put(record)
            record.sub_revision = row[6] if len(row) > 6 else len(changes)
            changes.append(record)
        keys.bytes += sum(KEY_BYTES + len(one.key) + VERSION_BYTES for one in keys.deleted.values())
        if revision > 1:
            keys.history = History(revision, changes)
            keys.revision, keys.next_revision = revision, revision + 1
            keys.cut = revision
        return len(changes)

    def _take_changes(self, rows: Iterable[Any]) -> int:
        keys = self.keys
        count = 0
        for row in rows:
            for change in row:
                if len(change) == 1:
                    keys.delete(keys.living[change[0]])
                else:
                    keys.put(change[0], change[1], self._known(change[2]), keys.living.get(change[0]))
            keys.commit()
            count += 1
        return count

    def _known(self, lease: int) -> int:
        """Old versions of a key can have a lease that has ended since."""
        if lease and self.keys.leases.get(lease) is None:
            self._ended.append(self.keys.leases.grant(lease, 0, 0))
        return lease


def _checked_header(value: Any) -> dict[str, Any]:
    if not isinstance(value, dict) or value.get("format") != FORMAT:
        raise SnapshotFormatError("not a snapshot of the versioned store")
    if value["version"] != VERSION:
        raise SnapshotFormatError(f"store snapshot of version {value['version']}, but only {VERSION} is supported")
    return value
