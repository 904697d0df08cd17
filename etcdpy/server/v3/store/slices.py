"""Visits and counts the keys of a range at one revision, in slices of about a millisecond.

The store may change between two slices, because old revisions can still be read. Only `trim` must wait (`Store.pin`).
A range here always has an end, which may be OPEN_END.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.runs import LARGE

SLICE_KEYS: Final = 1000

_KEY: Final = attrgetter("key")


def records(keys: Keyspace, key: bytes, end: bytes, revision: int, wanted: int = SLICE_KEYS) -> Iterator[list[Record]]:
    """The versions at a revision, in the order of their keys. A slice may be empty. The first one visits no more than
    `wanted` keys."""
    size = min(wanted, SLICE_KEYS)
    while True:
        is_old = revision < keys.visible_revision
        found = newest(keys, key, end, size) if is_old else keys.living.first(key, end, size)
        is_last = len(found) < size
        if not is_last:
            key, size = found[-1].key + b"\0", SLICE_KEYS
        yield _as_of(keys, found, revision) if is_old else found
        if is_last:
            return


def newest(keys: Keyspace, key: bytes, end: bytes, size: int) -> list[Record]:
    """The newest versions of the first keys of a range, also of deleted ones."""
    living, deleted = keys.living.first(key, end, size), keys.deleted.first(key, end, size)
    if len(living) == size:
        del deleted[bisect_right(deleted, living[-1].key, key=_KEY) :]
    return sorted(living + deleted, key=_KEY)[:size] if deleted else living


def _as_of(keys: Keyspace, found: list[Record], revision: int) -> list[Record]:
    versions = [keys.milestones.as_of(record, revision) for record in found]
    return [record for record in versions if record is not None]


def counts(keys: Keyspace, key: bytes, end: bytes, revision: int) -> Iterator[int]:
    """Numbers whose sum is the number of keys at a revision. It visits the keys, or undoes the creations and deletions
    since then, whichever is less work."""
    living, last = keys.living.count(key, end), keys.revision
    if revision >= keys.visible_revision:
        yield living
    elif last - revision > living + keys.deleted.count(key, end):
        for found in records(keys, key, end, revision):
            yield len(found)
    else:
        total, visited = living + _undone(keys.changes, key, end), 0
        for later in range(revision + 1, last + 1):
            changes = keys.history.at(later)
            total += _undone(changes, key, end) if len(changes) <= LARGE else _undone_in_runs(keys, later, key, end)
            visited += len(changes)
            if visited >= SLICE_KEYS:
                yield total
                total = visited = 0
        yield total


def _undone(changes: list[Record], key: bytes, end: bytes) -> int:
    """The deletions in a range, less the creations."""
    total = 0
    for record in changes:
        if record.version <= 1 and key <= record.key and (end == OPEN_END or record.key < end):
            total += -1 if record.version else 1
    return total


def _undone_in_runs(keys: Keyspace, revision: int, key: bytes, end: bytes) -> int:
    changes, total = keys.history.at(revision), 0
    for first, last in keys.history.runs(revision).spans(key, end, True, True):
        total += _undone(changes[first:last], key, end) if changes[first].version else last - first
    return total
