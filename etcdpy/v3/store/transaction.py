"""Executes a transaction (etcd 3.5, etcdserver/apply.go).

First, all comparisons are evaluated, also those of nested transactions, and each transaction gets its branch. Then all
operations of these branches are checked. Only then are they executed, in their order. So an error means that nothing
has changed.

The rows of a transaction are the fields of the tuples in `etcdpy.v3.commands`, as they come from the log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter, eq, gt, lt, ne
from typing import Any, Final, TypeAlias

from etcdpy.v3.commands import OPEN_END, CompareResult, CompareTarget, Op
from etcdpy.v3.errors import COMPACTED, FUTURE_REVISION, KEY_NOT_FOUND, TOO_MANY_OPERATIONS, RequestError
from etcdpy.v3.store import ranges
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.ranges import RangeResult
from etcdpy.v3.store.record import Record


class PutResult:
    """`previous` is None unless the client asked for it."""

    __slots__ = ("previous", "revision")

    def __init__(self, revision: int, previous: Record | None) -> None:
        self.revision = revision
        self.previous = previous


class DeleteResult:
    """`previous` is empty unless the client asked for it."""

    __slots__ = ("deleted", "previous", "revision")

    def __init__(self, revision: int, deleted: int, previous: Sequence[Record]) -> None:
        self.revision = revision
        self.deleted = deleted
        self.previous = previous


class TxnResult:
    """`revision` is 0 for a nested transaction: as in etcd, its header is empty."""

    __slots__ = ("responses", "revision", "succeeded")

    def __init__(self, revision: int, succeeded: bool, responses: list[OperationResult]) -> None:
        self.revision = revision
        self.succeeded = succeeded
        self.responses = responses


OperationResult: TypeAlias = RangeResult | PutResult | DeleteResult | TxnResult


class _Branch:
    """The chosen operations of a transaction. A nested transaction is a branch, too."""

    __slots__ = ("operations", "succeeded")

    def __init__(self, succeeded: bool, operations: list[Any]) -> None:
        self.succeeded = succeeded
        self.operations = operations


MAX_VISITS: Final = 200_000
"""All ranges of a transaction together may contain this many keys more than the store has. Otherwise, a
small transaction could keep all members busy for seconds, and again after a restart."""

# Plain numbers, because each use of an enum's member needs a lookup, several times for each operation.
_RANGE: Final = int(Op.RANGE)
_PUT: Final = int(Op.PUT)
_DELETE_RANGE: Final = int(Op.DELETE_RANGE)
_TXN: Final = int(Op.TXN)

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


def execute(keys: Keyspace, txn: Sequence[Any]) -> TxnResult:
    """The caller ends the revision."""
    if _visits(keys, txn) > MAX_VISITS + len(keys.living):
        raise RequestError(TOO_MANY_OPERATIONS)
    branch = _choose(keys, txn)
    operations = list(_flat(branch))
    _check_puts(keys, operations)
    _check_ranges(keys, operations)
    result = _run(keys, branch)
    result.revision = _revision(keys)
    return result


def _visits(keys: Keyspace, txn: Sequence[Any]) -> int:
    """The number of keys in all ranges."""
    compares, success, failure, _ = txn
    found = sum(ranges.count(keys, compare[0], compare[1]) for compare in compares if compare[1])
    for operation in (*success, *failure):
        if operation[-1] == _TXN:
            found += _visits(keys, operation)
        elif operation[-1] != _PUT and operation[1]:
            found += ranges.count(keys, operation[0], operation[1])
    return found


def put(keys: Keyspace, command: Sequence[Any]) -> PutResult:
    key, value, lease, prev_kv, ignore_value, ignore_lease, _ = command
    existing = keys.living.get(key)
    if ignore_value or ignore_lease:
        if existing is None:
            raise RequestError(KEY_NOT_FOUND)
        value = existing.value if ignore_value else value
        lease = existing.lease if ignore_lease else lease
    keys.put(key, value, lease, existing)
    return PutResult(keys.next_revision, existing if prev_kv else None)


def delete_range(keys: Keyspace, command: Sequence[Any]) -> DeleteResult:
    key, end, prev_kv, _ = command
    records = ranges.between(keys, key, end)
    for record in records:
        keys.delete(record)
    return DeleteResult(_revision(keys), len(records), records if prev_kv else ())


def _revision(keys: Keyspace) -> int:
    """As in etcd, an answer already has the next revision if something has changed before it."""
    return keys.next_revision if keys.changes else keys.revision


def _choose(keys: Keyspace, txn: Sequence[Any]) -> _Branch:
    compares, success, failure, _ = txn
    succeeded = all(_holds(keys, compare) for compare in compares)
    operations = success if succeeded else failure
    return _Branch(succeeded, [_choose(keys, row) if row[-1] == _TXN else row for row in operations])


def _holds(keys: Keyspace, compare: Sequence[Any]) -> bool:
    """Whether the comparison holds for all keys of the range. An empty range counts as a missing key."""
    key, end, target, result, operand = compare
    records = ranges.between(keys, key, end)
    if not records:
        if target == CompareTarget.VALUE:
            return False
        records = [_NO_KEY]
    comparison = _COMPARISONS.get(result)
    field = _TARGETS.get(target)
    if comparison is None or field is None:  # unknown numbers, as in etcd: the result holds, the target is equal
        return comparison is None or comparison(0, 0)
    return all(comparison(field(record), operand) for record in records)


def _flat(branch: _Branch) -> Iterator[Sequence[Any]]:
    """The operations in the order in which they are executed."""
    for operation in branch.operations:
        if isinstance(operation, _Branch):
            yield from _flat(operation)
        else:
            yield operation


def _check_puts(keys: Keyspace, operations: Sequence[Any]) -> None:
    deletions: list[Sequence[Any]] = []
    for operation in operations:
        if operation[-1] == _DELETE_RANGE:
            deletions.append(operation)
        elif operation[-1] == _PUT:
            key, _, lease, _, ignore_value, ignore_lease, _ = operation
            if (ignore_value or ignore_lease) and (
                keys.living.get(key) is None or any(_contains(deletion, key) for deletion in deletions)
            ):
                raise RequestError(KEY_NOT_FOUND)
            if lease:
                keys.leases.existing(lease)


def _contains(deletion: Sequence[Any], key: bytes) -> bool:
    begin: bytes = deletion[0]
    end: bytes = deletion[1]
    return begin == key if not end else begin <= key and (end == OPEN_END or key < end)


def _check_ranges(keys: Keyspace, operations: Sequence[Any]) -> None:
    """As in etcd, a negative revision can be compacted, too."""
    for operation in operations:
        if operation[-1] == _RANGE and (revision := operation[3]):
            if revision > keys.revision:
                raise RequestError(FUTURE_REVISION)
            if revision < keys.compacted:
                raise RequestError(COMPACTED)


def _run(keys: Keyspace, branch: _Branch) -> TxnResult:
    return TxnResult(0, branch.succeeded, [_run_one(keys, operation) for operation in branch.operations])


def _run_one(keys: Keyspace, operation: Any) -> OperationResult:
    if isinstance(operation, _Branch):
        return _run(keys, operation)
    return _OPERATIONS[operation[-1]](keys, operation)


_OPERATIONS: Final[dict[int, Callable[[Keyspace, Sequence[Any]], OperationResult]]] = {
    _RANGE: ranges.read,
    _PUT: put,
    _DELETE_RANGE: delete_range,
}
