"""Evaluates the comparisons of a transaction (etcd 3.5, etcdserver/apply.go).

A comparison must hold for all keys of its range. An empty range counts as a missing key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import repeat
from operator import attrgetter, eq, gt, lt, ne
from typing import Any, Final

from etcdpy.server.v3.commands import Compare, CompareResult, CompareTarget
from etcdpy.server.v3.store import ranges, slices
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record

_VALUE: Final = int(CompareTarget.VALUE)
_NO_KEY: Final = Record(b"", b"", 0, 0, 0, 0)

_TARGETS: Final[dict[int, Callable[[Record], Any]]] = {
    CompareTarget.VERSION: attrgetter("version"),
    CompareTarget.CREATE: attrgetter("create_revision"),
    CompareTarget.MOD: attrgetter("mod_revision"),
    CompareTarget.VALUE: attrgetter("value"),
    CompareTarget.LEASE: attrgetter("lease"),
}

_COMPARISONS: Final[dict[int, Callable[[Any, Any], bool]]] = {
    CompareResult.EQUAL: eq,
    CompareResult.GREATER: gt,
    CompareResult.LESS: lt,
    CompareResult.NOT_EQUAL: ne,
}


def holds(keys: Keyspace, compare: Compare) -> bool:
    """For the newest versions. It stops at the first slice that decides."""
    if compare.end:
        return all(in_slices(keys, compare, keys.visible_revision))
    return _holds_for_one(keys.living.get(compare.key), compare)


def in_slices(keys: Keyspace, compare: Compare, revision: int) -> Iterator[bool]:
    """The comparison holds at this revision if all of these are true. The store may change between two of them."""
    key, end = compare.key, compare.end
    is_empty = True
    for records in slices.records(keys, key, end, revision, 1) if end else [ranges.between(keys, key, b"", revision)]:
        is_empty = is_empty and not records
        yield not records or _holds_for(records, compare)
    if is_empty:
        yield _holds_for_one(None, compare)


def _holds_for_one(record: Record | None, compare: Compare) -> bool:
    """None is a missing key."""
    target = compare.target
    if record is None:
        if target == _VALUE:
            return False
        record = _NO_KEY
    comparison, field = _COMPARISONS.get(compare.result), _TARGETS.get(target)
    if comparison is None or field is None:  # unknown numbers, as in etcd: the result holds, the target is equal
        return comparison is None or comparison(0, 0)
    return comparison(field(record), compare.operand)


def _holds_for(records: list[Record], compare: Compare) -> bool:
    comparison, field = _COMPARISONS.get(compare.result), _TARGETS.get(compare.target)
    if comparison is None or field is None:
        return _holds_for_one(records[0], compare)
    return all(map(comparison, map(field, records), repeat(compare.operand)))
