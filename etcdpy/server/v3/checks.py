"""Refuses malformed requests before they reach the log (etcd 3.5, server/etcdserver/api/v3rpc/key.go).

The state machine relies on these checks. They depend only on the request. The checks that depend on the store are in
`store/`.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Any, Final, TypeAlias

from etcdpy.server.v3.commands import (
    MAX_LEASE_TTL,
    NO_OPERATION,
    OPEN_END,
    DeleteRange,
    LeaseGrant,
    Put,
    Range,
    SortOrder,
    SortTarget,
    Txn,
)
from etcdpy.server.v3.errors import (
    DUPLICATE_KEY,
    EMPTY_KEY,
    INVALID_SORT_OPTION,
    KEY_NOT_FOUND,
    LEASE_PROVIDED,
    LEASE_TTL_TOO_LARGE,
    TOO_MANY_OPERATIONS,
    VALUE_PROVIDED,
    RequestError,
)

MAX_NESTED_OPERATIONS: Final = 2048
"""The limit for all nested transactions together. etcd has none: there, 128 operations can contain millions of nested
ones, and each member would need seconds for them."""

_LAST_SORT_ORDER: Final = int(SortOrder.DESCEND)
_LAST_SORT_TARGET: Final = int(SortTarget.VALUE)

Request: TypeAlias = Range | Put | DeleteRange | Txn | LeaseGrant


def check(request: Request, max_txn_operations: int = 128) -> None:
    """Raises RequestError for a malformed request."""
    if isinstance(request, Txn):
        _check_txn(request, max_txn_operations)
        if _is_one_change(request.success) and _is_one_change(request.failure):  # as in all writes of Kubernetes
            return
        if _count_nested(request) > MAX_NESTED_OPERATIONS:
            raise RequestError(TOO_MANY_OPERATIONS)
        _Changes(request.success)
        _Changes(request.failure)
    else:
        _check_one(request)


def _check_one(request: Request) -> None:
    if request is NO_OPERATION:
        raise RequestError(KEY_NOT_FOUND)
    if isinstance(request, LeaseGrant):
        if request.ttl > MAX_LEASE_TTL:
            raise RequestError(LEASE_TTL_TOO_LARGE)
        return
    if not isinstance(request, Txn) and not request.key:
        raise RequestError(EMPTY_KEY)
    if isinstance(request, Put):
        if request.ignore_value and request.value:
            raise RequestError(VALUE_PROVIDED)
        if request.ignore_lease and request.lease:
            raise RequestError(LEASE_PROVIDED)
    elif isinstance(request, Range) and not (
        0 <= request.sort_target <= _LAST_SORT_TARGET and 0 <= request.sort_order <= _LAST_SORT_ORDER
    ):
        raise RequestError(INVALID_SORT_OPTION)


def _check_txn(txn: Txn, max_operations: int) -> None:
    """A nested transaction may have as many operations as its parent left."""
    left = max_operations - max(len(txn.compares), len(txn.success), len(txn.failure))
    if left < 0:
        raise RequestError(TOO_MANY_OPERATIONS)
    for compare in txn.compares:
        if not compare.key:
            raise RequestError(EMPTY_KEY)
    for operation in (*txn.success, *txn.failure):
        if isinstance(operation, Txn):
            _check_txn(operation, left)
        else:
            _check_one(operation)


def _is_one_change(operations: Sequence[Any]) -> bool:
    """Whether the operations can't conflict with each other."""
    return not operations or (len(operations) == 1 and not isinstance(operations[0], Txn))


def _count_nested(txn: Txn) -> int:
    """The operations and comparisons of all nested transactions."""
    nested = [operation for operation in (*txn.success, *txn.failure) if isinstance(operation, Txn)]
    return sum(len(one.compares) + len(one.success) + len(one.failure) + _count_nested(one) for one in nested)


class _Changes:
    """The keys that a list of operations may change. Raises RequestError if it may put a key twice, or put a key in a
    range that it deletes.

    The two branches of a nested transaction exclude each other, so they may put the same key. As in etcd, a deletion
    without an end doesn't count, and a nested put before a nested deletion is allowed.
    """

    def __init__(self, operations: Sequence[Any]) -> None:
        self.puts: set[bytes] = set()
        self.deletions = _Intervals()
        for operation in operations:
            if isinstance(operation, DeleteRange) and operation.end != OPEN_END:
                self.deletions.add(operation.key, operation.end or operation.key + b"\0")
        for operation in operations:
            if isinstance(operation, Txn):
                success, failure = _Changes(operation.success), _Changes(operation.failure)
                self._put(success.puts | failure.puts)
                self.deletions = self.deletions.union(success.deletions).union(failure.deletions)
        for operation in operations:
            if isinstance(operation, Put):
                self._put({operation.key})

    def _put(self, keys: set[bytes]) -> None:
        if not self.puts.isdisjoint(keys) or self.deletions.contain_any(keys):
            raise RequestError(DUPLICATE_KEY)
        self.puts |= keys


class _Intervals:
    """Ranges of keys, in order. Overlapping ones are joined."""

    def __init__(self) -> None:
        self._begins: list[bytes] = []
        self._ends: list[bytes] = []

    def add(self, begin: bytes, end: bytes) -> None:
        if begin >= end:
            return
        first, last = bisect_left(self._ends, begin), bisect_right(self._begins, end)
        if first < last:
            begin, end = min(begin, self._begins[first]), max(end, self._ends[last - 1])
        self._begins[first:last] = [begin]
        self._ends[first:last] = [end]

    def union(self, other: _Intervals) -> _Intervals:
        """Changes the larger one, and returns it."""
        small, large = sorted((self, other), key=lambda intervals: len(intervals._begins))
        for begin, end in zip(small._begins, small._ends, strict=True):
            large.add(begin, end)
        return large

    def contain_any(self, keys: set[bytes]) -> bool:
        if not self._begins:
            return False
        places = ((bisect_right(self._begins, key) - 1, key) for key in keys)
        return any(place >= 0 and key < self._ends[place] for place, key in places)
