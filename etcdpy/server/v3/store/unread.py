"""Finds the next events of a watch in the history.

A watch of a few keys that is far behind would visit all changes of all keys, and so would thousands of such watches.
It follows the chains of its keys' versions instead, and visits only the revisions in which these have changed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.runs import LARGE, Runs
from etcdpy.server.v3.store.watcher import Watcher, event_size

CHANGES_AT_ONCE: Final = 5000
FAR_BEHIND: Final = 32
"""In revisions."""
FEW_KEYS: Final = 1000


def next_records(watcher: Watcher, keys: Keyspace, revisions: int, bytes_left: int) -> tuple[list[Record], int]:
    """The changes in at most `revisions` revisions from `watcher.unread` on, and the last revision that they cover. It
    ends after the revision that exceeds `bytes_left`."""
    first = watcher.unread
    found = _changed_revisions(watcher, keys) if keys.revision - first >= FAR_BEHIND else None
    last = min(first + revisions - 1, keys.revision)
    if first <= keys.compacted <= keys.revision - FAR_BEHIND:  # after it, the chains are complete
        last = min(last, keys.compacted)
    visits: Iterable[int] = range(first, last + 1)
    if found is not None:
        changed, last = found
        visits, last = changed[:revisions], changed[revisions] - 1 if len(changed) > revisions else last
    records: list[Record] = []
    visited = 0
    for revision in visits:
        before = len(records)
        visited += _add_changes(records, watcher, keys, revision)
        while before < len(records) and bytes_left > 0:
            bytes_left -= event_size(records[before], records[before].previous if watcher.prev_kv else None)
            before += 1
        if bytes_left <= 0 or visited >= CHANGES_AT_ONCE:
            return records, revision
    return records, last


def spans(watcher: Watcher, runs: Runs) -> list[tuple[int, int]]:
    """The places of its events in a large revision."""
    return runs.spans(watcher.key, watcher.end, not watcher.no_delete, not watcher.no_put)


def _add_changes(records: list[Record], watcher: Watcher, keys: Keyspace, revision: int) -> int:
    """Returns the number of all changes in the revision."""
    slot = keys.history.slot(revision)
    if not isinstance(slot, list):
        if watcher.wants(slot):
            records.append(slot)
        return 1
    if len(slot) <= LARGE:
        records += [record for record in slot if watcher.wants(record)]
    else:
        for first, last in spans(watcher, keys.history.runs(revision)):
            records += slot[first:last]
    return len(slot)


def _changed_revisions(watcher: Watcher, keys: Keyspace) -> tuple[list[int], int] | None:
    """The unread revisions in which its keys have changed, and the revision up to which they are all. None if it is
    less work to visit each revision."""
    first, last = watcher.unread, keys.revision
    newest = None if watcher.is_busy or first <= keys.compacted else _newest(watcher, keys, min(FEW_KEYS, last - first))
    if newest is None:
        return None
    changed: list[int] = []
    for record in newest:
        milestone = keys.milestones.after(record.key, first, 1 + 16 // len(newest))
        if milestone is not None:
            last = min(last, milestone.mod_revision)
        version: Record | None = milestone or record
        while version is not None and version.mod_revision >= first:
            changed.append(version.mod_revision)
            version = version.previous
        if len(changed) > CHANGES_AT_ONCE:
            watcher.is_busy = True
            return None
    return sorted({revision for revision in changed if revision <= last}), last


def _newest(watcher: Watcher, keys: Keyspace, limit: int) -> list[Record] | None:
    """The newest version of each of its keys, also if that is a deletion. None if there are more than `limit`."""
    key, end = watcher.key, watcher.end
    if not end:
        record = keys.living.get(key) or keys.deleted.get(key)
        return [] if record is None else [record]
    if keys.living.count(key, end) + keys.deleted.count(key, end) > limit:
        return None
    return keys.living.first(key, end, limit) + keys.deleted.first(key, end, limit)
