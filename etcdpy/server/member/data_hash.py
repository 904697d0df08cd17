"""A hash of both stores, the leases and the users as they are at one moment, calculated in steps while they change.

Members that have applied the same log must get the same hash. So it leaves out:

- what depends on a member's flags or past: v2's event history and statistics, and versions that are compacted but not
  yet freed;
- the deadlines of leases, the alarms and the secret of tokens. If deadlines or alarms differ, the keys soon do, too.

Members of different releases compare these hashes. Another content or encoding needs a new topic (`hasher.HASH`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final
from zlib import crc32

from etcdpy.server.snapshot_rows import PAUSE, packed
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v2.store.frozen import FrozenTree
from etcdpy.server.v2.store.ttl_heap import Deadline
from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.state_machine import VersionedStateMachine
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.leases import Lease
from etcdpy.server.v3.store.record import Record

PARTS: Final = ("v2 keys", "v3 history", "v3 keys", "leases", "users")

ROWS_AT_ONCE: Final = 500

KEPT_V2_CHANGES: Final = 1000
"""After so many changes, the old values in the frozen v2 tree count as held memory."""


class DataHash:
    """`outline` is known at once: the revisions and some counts. In the end, `parts` has a hash for each of `PARTS`."""

    def __init__(self, v2: EtcdStateMachine, v3: VersionedStateMachine) -> None:
        keys, auth = v3.store.keys, v3.auth
        self._v2, self._v3 = v2.store, v3.store
        self._oldest = max(keys.compacted, 1)
        self._v3.pin(self._oldest)
        tree = self._v2.freeze()
        self._tree: FrozenTree | None = tree
        self.outline = [tree.index, keys.revision, self._oldest, len(keys.living), len(keys.leases), auth.revision]
        self.parts: list[int] = []
        self.is_open = True
        enabled, _, _, users, roles = auth.as_value()[:5]
        self._steps = self._all_parts(
            _nodes(tree),
            _history(keys, self._oldest, keys.revision),
            _keys(keys, keys.revision),
            _leases(keys.leases.unordered()),
            [*v2.auth.as_value(), enabled, len(users), *users, *roles],
        )

    @property
    def is_complete(self) -> bool:
        return len(self.parts) == len(PARTS)

    @property
    def holds_memory(self) -> bool:
        """Whether the stores keep old values only for this hash."""
        if self._tree is not None and self._v2.index > self._tree.index + KEPT_V2_CHANGES:
            return True
        return self._v3.keys.compacted > self._oldest

    def step(self) -> None:
        """Takes about a millisecond. The last step closes the hash. It also ends, without a result, rather than delay
        a defragmentation or a physical compaction."""
        is_in_the_way = self._v3.trim_waiters > 0 and self._v3.keys.compacted > self._oldest
        if is_in_the_way or next(self._steps, True) is not None:
            self.close()

    def close(self) -> None:
        """May be called twice."""
        if self.is_open:
            self.is_open, self._steps = False, iter(())
            self._v3.unpin(self._oldest)
            self._close_tree()

    def _close_tree(self) -> None:
        if self._tree is not None:
            self._tree.close()
            self._tree = None

    def _all_parts(self, *parts: Iterable[Any]) -> Iterator[None]:
        for rows in parts:
            value = 0
            for piece in packed(rows):
                value = crc32(piece, value)
                yield None
            self.parts.append(value)
            self._close_tree()  # it is the first part


def _nodes(tree: FrozenTree) -> Iterator[Any]:
    deadlines: list[Deadline] = []
    for count, row in enumerate(tree.rows(deadlines), 1):
        yield row
        if count % ROWS_AT_ONCE == 0:
            deadlines.clear()
            yield PAUSE


def _history(keys: Keyspace, oldest: int, newest: int) -> Iterator[Any]:
    """The versions that were replaced or deleted after the compacted revision. With `_keys`, these are all versions
    that a client can read."""
    count = 0
    for revision in range(oldest + 1, newest + 1):
        for change in keys.history.at(revision):
            if change.previous is not None and change.previous.version:
                yield revision, _row(change.previous)
            count += 1
            if count % ROWS_AT_ONCE == 0:
                yield PAUSE


def _keys(keys: Keyspace, revision: int) -> Iterator[Any]:
    for found in slices.records(keys, b"\0", OPEN_END, revision):
        yield PAUSE
        for record in found:
            yield _row(record)


def _row(record: Record) -> Any:
    return record.key, record.value, record.create_revision, record.mod_revision, record.version, record.lease


def _leases(leases: list[Lease]) -> Iterator[Any]:
    """A sum, because a snapshot changes their order."""
    total = 0
    for first in range(0, len(leases), ROWS_AT_ONCE):
        total += sum([crc32(b"%d %d" % (lease.id, lease.ttl)) for lease in leases[first : first + ROWS_AT_ONCE]])
        yield PAUSE
    yield total
