"""Removes old versions.

`compact` makes all revisions before a given one unreadable. The members must agree only on this. Afterwards, `trim`
frees the memory in small portions. It visits the changes in their order, and each change frees the version before it.
So the work is proportional to the changes since the last compaction, and not to the number of keys.

The changes of the compacted revision itself stay for watches that begin there, even if they are deletions (etcd's
issues 18089 and 19179). Only their previous versions are freed.
"""

from __future__ import annotations

from itertools import islice

from etcdpy.server.v3.errors import COMPACTED, FUTURE_REVISION, RequestError
from etcdpy.server.v3.store.history import History
from etcdpy.server.v3.store.keyspace import KEY_BYTES, VERSION_BYTES, Keyspace
from etcdpy.server.v3.store.milestones import Milestones
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.sorted_records import SortedRecords


def compact(keys: Keyspace, revision: int) -> None:
    if revision <= keys.compacted:
        raise RequestError(COMPACTED)
    if revision > keys.revision:
        raise RequestError(FUTURE_REVISION)
    keys.compacted = revision


def trim(keys: Keyspace, limit: int, revision: int | None = None) -> bool:
    """Visits at most `limit` changes up to a compacted revision (None: the last one), and returns whether there are
    more."""
    history, target = keys.history, keys.compacted if revision is None else revision
    while history.first < target:
        keys.cut = history.first
        changes = history.at(history.first)
        while changes and limit > 0:
            change = changes.pop()
            _cut(keys, change, target)
            if not change.version and keys.deleted.get(change.key) is change:
                keys.deleted.remove(change.key)
                keys.bytes -= KEY_BYTES + len(change.key) + VERSION_BYTES
            limit -= 1
        if limit <= 0:
            return True
        history.drop_first()
    if keys.cut < target:
        keys.cut = target
        keys.uncut = iter(history.at(target))
    changes = list(islice(keys.uncut, limit))
    for record in changes:
        _cut(keys, record, target)
    if len(changes) < limit:
        keys.trimmed = max(keys.trimmed, target)
    return len(changes) == limit


def leave_only_living(keys: Keyspace, revision: int) -> None:
    """Compacts everything at a later revision, which has no changes itself."""
    for record in keys.living.values():
        record.previous = None
    keys.deleted, keys.milestones = SortedRecords(), Milestones()
    keys.bytes = keys.living_bytes
    skip_to(keys, revision)


def skip_to(keys: Keyspace, revision: int) -> None:
    """Like `leave_only_living`, in constant time, for a store without old versions."""
    keys.history, keys.uncut = History(revision), iter(())
    keys.revision, keys.next_revision = revision, revision + 1
    keys.compacted = keys.cut = revision


def _cut(keys: Keyspace, record: Record, target: int) -> None:
    if record.previous is not None:
        keys.bytes -= VERSION_BYTES + len(record.previous.value)
        keys.milestones.forget(record.key, target)
        keys.freed += 1
        record.previous = None
