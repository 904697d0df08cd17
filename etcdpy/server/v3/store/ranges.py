"""Reads a range of keys, with all of etcd's options (etcd 3.5, etcdserver/apply.go)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from heapq import merge
from itertools import chain, islice
from operator import attrgetter
from typing import Any, Final

from etcdpy.server.v3.commands import Range, SortOrder, SortTarget
from etcdpy.server.v3.errors import COMPACTED, FUTURE_REVISION, RequestError
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record

_SORT_KEYS: Final[dict[int, Callable[[Record], Any]]] = {
    SortTarget.KEY: attrgetter("key"),
    SortTarget.VERSION: attrgetter("version"),
    SortTarget.CREATE: attrgetter("create_revision"),
    SortTarget.MOD: attrgetter("mod_revision"),
    SortTarget.VALUE: attrgetter("value"),
}

LARGEST_LIMIT: Final = 1 << 40
"""Clients may send the largest 64-bit number, but one more is too large for a slice."""


class RangeResult:
    """`revision` is the store's, and not the one that was read. `count` is the number of all keys in the range, without
    limit and filters. With `keys_only`, the client gets no values, but the records still have them.

    If `rest` is not None, the result is complete only after its last step. The store may change between two steps.
    """

    __slots__ = ("count", "keys_only", "more", "records", "rest", "revision")

    def __init__(self, revision: int, records: list[Record], count: int, more: bool, keys_only: bool) -> None:
        self.revision = revision
        self.records = records
        self.count = count
        self.more = more
        self.keys_only = keys_only
        self.rest: Iterator[None] | None = None

    def finish(self) -> None:
        """Takes all steps at once."""
        for _ in self.rest or ():
            pass
        self.rest = None


def read(keys: Keyspace, request: Range) -> RangeResult:
    """Raises RequestError if the revision is compacted, or in the future."""
    result = begin(keys, request)
    result.finish()
    return result


def begin(keys: Keyspace, request: Range) -> RangeResult:
    """Like `read`, but leaves the work for a range of several keys to the result's `rest`."""
    current = keys.visible_revision
    revision = request.revision
    if revision <= 0:
        revision = current
    elif revision > current:
        raise RequestError(FUTURE_REVISION)
    elif revision < keys.compacted:
        raise RequestError(COMPACTED)
    result = RangeResult(current, [], 0, False, request.keys_only)
    if request.end:
        result.rest = (_count if request.count_only else _fill)(result, keys, request, revision)
        return result
    record = _version(keys, request.key, 0 if revision == current else revision)
    if record is not None:
        result.count = 1
        if not request.count_only and _is_within(record, request):
            result.records.append(record)
    return result


def stops_early(request: Range) -> bool:
    """Whether a read needs only the first keys of its range: one more than its limit. Like etcd, a read with a sort
    target but no order sorts only these."""
    return (
        request.limit > 0
        and not _has_bounds(request)
        and (request.sort_order == SortOrder.NONE or not _is_sorted(request))
    )


def _is_sorted(request: Range) -> bool:
    """Whether the records get another order than that of their keys."""
    order, target = request.sort_order, request.sort_target
    return bool(order == SortOrder.DESCEND or (target != SortTarget.KEY and 0 <= order <= SortOrder.ASCEND))


def _count(result: RangeResult, keys: Keyspace, request: Range, revision: int) -> Iterator[None]:
    result.count = 0
    for number in slices.counts(keys, request.key, request.end, revision):
        result.count += number
        yield None


def _fill(result: RangeResult, keys: Keyspace, request: Range, revision: int) -> Iterator[None]:
    """Sorts each slice, and then merges them."""
    key, end, limit, order, target = request.key, request.end, request.limit, request.sort_order, request.sort_target
    wanted: int = min(limit, LARGEST_LIMIT) + 1 if limit > 0 else LARGEST_LIMIT
    is_sorted, is_early, descends = _is_sorted(request), stops_early(request), order == SortOrder.DESCEND
    parts: list[list[Record]] = []
    taken = 0
    for found in slices.records(keys, key, end, revision, wanted if is_early else LARGEST_LIMIT):
        result.count += len(found)
        part = [record for record in found if _is_within(record, request)] if _has_bounds(request) else found
        if is_early or not is_sorted:
            part = part[: wanted - taken]
            taken += len(part)
        parts.append(sorted(part, key=_SORT_KEYS[target], reverse=descends)[:wanted] if is_sorted else part)
        if is_early and taken == wanted:
            yield from _count(result, keys, request, revision)
            break
        yield None
    if len(parts) == 1:
        result.records += parts[0]
    else:
        ordered = merge(*parts, key=_SORT_KEYS[target], reverse=descends) if is_sorted else chain(*parts)
        records = islice(ordered, wanted)
        while part := list(islice(records, slices.SLICE_KEYS)):
            result.records += part
            yield None
    if len(result.records) == wanted:
        result.more = True
        result.records.pop()


def _version(keys: Keyspace, key: bytes, revision: int) -> Record | None:
    record = keys.living.get(key)
    if not revision:
        return record
    record = record or keys.deleted.get(key)
    return None if record is None else keys.milestones.as_of(record, revision)


def between(keys: Keyspace, key: bytes, end: bytes, revision: int = 0, limit: int = 0) -> list[Record]:
    """The versions of the keys in a range at a revision (0: the newest ones), in the order of their keys. `limit` 0
    means all."""
    if not end:
        record = _version(keys, key, revision)
        return [] if record is None else [record]
    if revision:
        return list(islice(at_revision(keys, key, end, revision), limit or None))
    return keys.living.first(key, end, limit or LARGEST_LIMIT)


def count(keys: Keyspace, key: bytes, end: bytes, revision: int = 0) -> int:
    """The number of keys in a range at a revision (0: the newest one)."""
    if not end:
        return len(between(keys, key, end, revision))
    return sum(slices.counts(keys, key, end, revision)) if revision else keys.living.count(key, end)


def at_revision(keys: Keyspace, key: bytes, end: bytes, revision: int) -> Iterator[Record]:
    """The versions of the keys in a range at an old revision, in the order of their keys."""
    return chain.from_iterable(slices.records(keys, key, end, revision))


def _has_bounds(request: Range) -> bool:
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def _is_within(record: Record, request: Range) -> bool:
    """0 means no bound."""
    return not (
        (request.min_mod_revision and record.mod_revision < request.min_mod_revision)
        or (request.max_mod_revision and record.mod_revision > request.max_mod_revision)
        or (request.min_create_revision and record.create_revision < request.min_create_revision)
        or (request.max_create_revision and record.create_revision > request.max_create_revision)
    )
