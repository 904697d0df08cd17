"""Evaluates the comparisons of a transaction (etcd 3.5, etcdserver/apply.go).

A comparison must hold for all keys of its range. An empty range counts as a missing key. A row has the fields of a
`Compare`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import repeat
from operator import attrgetter, eq, gt, lt, ne
from typing import Any, Final

from etcdpy.v3.commands import CompareResult, CompareTarget
from etcdpy.v3.store import ranges, slices
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.record import Record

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


def holds(keys: Keyspace, compare: Sequence[Any]) -> bool:
    """For the newest versions. It stops at the first slice that decides."""
    if compare[1]:
        return all(in_slices(keys, compare, keys.visible_revision))
    record = keys.living.get(compare[0])
    return _holds_for([] if record is None else [record], compare)


def in_slices(keys: Keyspace, compare: Sequence[Any], revision: int) -> Iterator[bool]:
    """The comparison holds at this revision if all of these are true. The store may change between two of them."""
    key, end = compare[0], compare[1]
    is_empty = True
    for records in slices.records(keys, key, end, revision, 1) if end else [ranges.between(keys, key, b"", revision)]:
        is_empty = is_empty and not records
        yield not records or _holds_for(records, compare)
    if is_empty:
        yield _holds_for([], compare)


def _holds_for(records: list[Record], compare: Sequence[Any]) -> bool:
    _, _, target, result, operand = compare
    if not records:
        if target == _VALUE:
            return False
        records = [_NO_KEY]
    comparison = _COMPARISONS.get(result)
    field = _TARGETS.get(target)
    if comparison is None or field is None:  # unknown numbers, as in etcd: the result holds, the target is equal
        return comparison is None or comparison(0, 0)
    if len(records) == 1:
        return comparison(field(records[0]), operand)
    return all(map(comparison, map(field, records), repeat(operand)))
