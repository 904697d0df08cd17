"""Reads a range of keys, with all of etcd's options (etcd 3.5, etcdserver/apply.go)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from heapq import merge
from itertools import islice
from operator import attrgetter
from typing import Any, Final

from etcdpy.v3.commands import OPEN_END, SortOrder, SortTarget
from etcdpy.v3.errors import COMPACTED, FUTURE_REVISION, RequestError
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.record import Record, as_of

_SORT_KEYS: Final[dict[int, Callable[[Record], Any]]] = {
    SortTarget.KEY: attrgetter("key"),
    SortTarget.VERSION: attrgetter("version"),
    SortTarget.CREATE: attrgetter("create_revision"),
    SortTarget.MOD: attrgetter("mod_revision"),
    SortTarget.VALUE: attrgetter("value"),
}

_SLOTS_AT_ONCE: Final = 1024

LARGEST_LIMIT: Final = 1 << 40
"""Clients may send the largest 64-bit number, but one more is too large for a slice."""


class RangeResult:
    """`revision` is the store's, and not the one that was read. `count` is the number of all keys in the range, without
    limit and filters. With `keys_only`, the client gets no values, but the records still have them."""

    __slots__ = ("count", "keys_only", "more", "records", "revision")

    def __init__(self, revision: int, records: list[Record], count: int, more: bool, keys_only: bool) -> None:
        self.revision = revision
        self.records = records
        self.count = count
        self.more = more
        self.keys_only = keys_only


def read(keys: Keyspace, request: Sequence[Any]) -> RangeResult:
    """`request` has the fields of a `Range`. Raises RequestError if its revision is compacted, or in the future."""
    key, end, limit, revision, order, target, keys_only, count_only, *bounds, _ = request
    limit = min(limit, LARGEST_LIMIT)
    current = keys.next_revision if keys.changes else keys.revision
    if revision > 0:
        if revision > current:
            raise RequestError(FUTURE_REVISION)
        if revision < keys.compacted:
            raise RequestError(COMPACTED)
    if revision <= 0 or revision == current:
        revision = 0
    if count_only:
        return RangeResult(current, [], count(keys, key, end, revision), False, keys_only)

    is_limited = limit > 0 and order == SortOrder.NONE and not any(bounds)
    records = between(keys, key, end, revision, limit + 1 if is_limited else 0)
    total = count(keys, key, end, revision) if is_limited and len(records) > limit else len(records)
    if any(bounds):
        records = [record for record in records if _is_within(record, *bounds)]
    if order == SortOrder.NONE and target != SortTarget.KEY:
        order = SortOrder.ASCEND  # like etcd, sorts only the records within the limit
    if order in (SortOrder.ASCEND, SortOrder.DESCEND):
        records.sort(key=_SORT_KEYS[target], reverse=order == SortOrder.DESCEND)
    more = 0 < limit < len(records)
    if more:
        del records[limit:]
    return RangeResult(current, records, total, more, keys_only)


def between(keys: Keyspace, key: bytes, end: bytes, revision: int = 0, limit: int = 0) -> list[Record]:
    """The versions of the keys in a range at a revision (0: the newest ones), in the order of their keys. `limit` 0
    means all."""
    living = keys.living
    if not end:
        record = living.get(key)
        if revision:
            record = as_of(record or keys.deleted.get(key), revision)
        return [] if record is None else [record]
    return list(islice(at_revision(keys, key, end, revision) if revision else living.between(key, end), limit or None))


def count(keys: Keyspace, key: bytes, end: bytes, revision: int = 0) -> int:
    """The number of keys in a range at a revision (0: the newest one)."""
    if not end:
        return len(between(keys, key, end, revision))
    living = keys.living.count(key, end)
    if not revision:
        return living
    if keys.revision - revision > living + len(keys.deleted):
        return sum(1 for _ in at_revision(keys, key, end, revision))
    for record in _changes_after(keys, revision):  # undoes the creations and deletions since then
        if record.version <= 1 and key <= record.key and (end == OPEN_END or record.key < end):
            living += -1 if record.version else 1
    return living


def _changes_after(keys: Keyspace, revision: int) -> Iterator[Record]:
    while revision < keys.revision:
        slots = keys.history.some(revision + 1, _SLOTS_AT_ONCE)
        for slot in slots:
            if isinstance(slot, list):
                yield from slot
            else:
                yield slot
        revision += len(slots)
    yield from keys.changes


def at_revision(keys: Keyspace, key: bytes, end: bytes, revision: int) -> Iterator[Record]:
    """The versions of the keys in a range at an old revision, in the order of their keys."""
    for newest in merge(keys.living.between(key, end), keys.deleted.between(key, end), key=_SORT_KEYS[SortTarget.KEY]):
        record = as_of(newest, revision)
        if record is not None:
            yield record


def _is_within(record: Record, min_mod: int, max_mod: int, min_create: int, max_create: int) -> bool:
    """0 means no bound."""
    if (min_mod and record.mod_revision < min_mod) or (max_mod and record.mod_revision > max_mod):
        return False
    return not (
        (min_create and record.create_revision < min_create) or (max_create and record.create_revision > max_create)
    )
