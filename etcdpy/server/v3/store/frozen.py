"""The versioned store as it was at one moment, for a snapshot or a backup, while the store goes on changing.

A version never changes, so nothing is copied. The store only must not forget one before it is listed here. That takes
a moment, and 8 bytes for each version. Afterwards, compaction goes on, however slowly the versions are written.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from etcdpy.server.sorting import sorted_in_steps
from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record


class FrozenKeys:
    """After `collect`, `kept` has the keys as they were at the revision `first`, in their order. `at_first` has the
    changes of this revision, and `later` those of all later ones. `leases` has the id, the TTL and the deadline of
    each lease, and whether it is prolonged."""

    def __init__(self, keys: Keyspace, unpin: Callable[[], object] | None = None) -> None:
        """`unpin` is called as soon as compaction may go on."""
        self.revision = keys.revision
        self.compacted = keys.compacted
        self.first = max(keys.compacted, 1)  # revision 1 has no keys and no changes
        self.leases = [(one.id, one.ttl, one.deadline_ns, one.is_prolonged) for one in keys.leases.unordered()]
        self.leases_await_time = keys.leases.await_time
        self.leases_counted_ns = keys.leases.counted_ns
        self.kept: list[Record] = []
        self.at_first: list[Record] = []
        self.later: list[Record] = []
        self._keys: Keyspace | None = keys
        self._sub_revisions_from = keys.sub_revisions_from
        self._unpin = unpin
        self._older: list[Record] | None = None

    def close(self) -> None:
        """May be called twice."""
        unpin, self._unpin, self._keys = self._unpin, None, None
        if unpin is not None:
            unpin()

    def collect(self) -> Iterator[None]:
        """Takes steps of less than a millisecond."""
        keys = self._keys
        if keys is None:
            return
        if self.first > 1:
            for found in slices.records(keys, b"\0", OPEN_END, self.first):
                self.kept += found
                yield None
        if self.first >= keys.history.first:  # otherwise a restore's jump has left this revision, which had no changes
            self.at_first += keys.history.at(self.first)
        for revision in range(self.first + 1, self.revision + 1):
            self.later += keys.history.at(revision)
            if revision % slices.SLICE_KEYS == 0:
                yield None
        self.close()

    def sub_revision(self, record: Record) -> int:
        """As far as all members know it."""
        return record.sub_revision if record.mod_revision >= self._sub_revisions_from else 0

    def _place(self, record: Record) -> int:
        return record.mod_revision << 32 | self.sub_revision(record)

    def by_revision(self) -> Iterator[Record | None]:
        """All versions, with the oldest first. None is only the end of a step. May be called again."""
        older = self._older
        if older is None:
            yield from self.collect()
            older = []
            for begin in range(0, len(self.kept), slices.SLICE_KEYS):
                older += [one for one in self.kept[begin : begin + slices.SLICE_KEYS] if one.mod_revision < self.first]
                yield None
            older = yield from sorted_in_steps(older, self._place)
            self._older = older
        for records in (older, self.at_first, self.later):
            yield from records
