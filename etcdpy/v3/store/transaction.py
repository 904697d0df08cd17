"""Executes a transaction (etcd 3.5, etcdserver/apply.go).

First, all comparisons are evaluated, also those of nested transactions, and each transaction gets its branch. Then all
operations of these branches are checked. Only then are they executed, in their order. So an error means that nothing
has changed.

A range of several keys is read later, in slices, at the revision that it saw. So only the member that responds reads
it. The exception is a range between two writes, because no revision has that state.

The rows of a transaction are the fields of the tuples in `etcdpy.v3.commands`, as they come from the log.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Any, Final, TypeAlias

from etcdpy.v3.commands import OPEN_END, Op
from etcdpy.v3.errors import COMPACTED, FUTURE_REVISION, KEY_NOT_FOUND, TOO_MANY_OPERATIONS, RequestError
from etcdpy.v3.store import comparisons, ranges, slices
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
    """`revision` is 0 for a nested transaction: as in etcd, its header is empty. If `rest` is not None, the ranges
    in `responses` are complete only after its last step."""

    __slots__ = ("responses", "rest", "revision", "succeeded")

    def __init__(self, revision: int, succeeded: bool, responses: list[OperationResult]) -> None:
        self.revision = revision
        self.succeeded = succeeded
        self.responses = responses
        self.rest: Iterator[None] | None = None


OperationResult: TypeAlias = RangeResult | PutResult | DeleteResult | TxnResult


class _Branch:
    """The chosen operations of a transaction. A nested transaction is a branch, too. `flat` has its operations
    instead, so these are all, in the order in which they are executed."""

    __slots__ = ("flat", "operations", "succeeded")

    def __init__(self, succeeded: bool) -> None:
        self.succeeded = succeeded
        self.operations: list[Any] = []
        self.flat: list[Any] = []


MAX_VISITS: Final = 200_000
"""While it is applied, a transaction may visit this many keys more than the store has. Otherwise, a small transaction
could keep all members busy for seconds, and again after a restart."""

MAX_RECORDS: Final = 2_000_000
"""The ranges of a transaction may return this many keys more than the store has."""

# Plain numbers, because each use of an enum's member needs a lookup, several times for each operation.
_RANGE: Final = int(Op.RANGE)
_PUT: Final = int(Op.PUT)
_DELETE_RANGE: Final = int(Op.DELETE_RANGE)
_TXN: Final = int(Op.TXN)


def execute(keys: Keyspace, txn: Sequence[Any]) -> TxnResult:
    """Like `begin`, with a complete result, and with the limit of version 0.2: each range counts with all its keys."""
    if _visits(keys, txn) > MAX_VISITS + len(keys.living):
        raise RequestError(TOO_MANY_OPERATIONS)
    result = begin(keys, txn)
    for _ in result.rest or ():
        pass
    result.rest = None
    return result


def begin(keys: Keyspace, txn: Sequence[Any]) -> TxnResult:
    """The caller ends the revision."""
    if _is_guarded_put(txn) and comparisons.holds(keys, txn[0][0]):
        _check_puts(keys, txn[1])
        return TxnResult(keys.next_revision, True, [put(keys, txn[1][0])])
    visits_left = visits_after_comparisons(keys, txn)
    branch = _choose(keys, txn)
    operations = branch.flat
    _check_puts(keys, operations)
    reads = [operation for operation in operations if operation[-1] == _RANGE]
    if reads:
        _check_ranges(keys, reads)
        _check_sizes(keys, operations, visits_left)
    run = _Run(keys, len(operations) - len(reads))
    result = run.branch(branch)
    result.revision = keys.visible_revision
    if run.postponed:
        oldest = min([read[3] if read[3] > 0 else keys.revision for read in reads])
        result.rest = slices.pinned(keys, oldest, chain(*run.postponed))
    return result


def _is_guarded_put(txn: Sequence[Any]) -> bool:
    """Whether it compares one key, and then puts one. Nearly all writes of Kubernetes do, and no limit affects them."""
    compares, success, failure, _ = txn
    if len(compares) != 1 or compares[0][1] or len(success) != 1 or success[0][-1] != _PUT:
        return False
    return not failure or (len(failure) == 1 and failure[0][-1] == _RANGE)


def visits_after_comparisons(keys: Keyspace, txn: Sequence[Any]) -> int:
    """How many more keys the transaction may visit. Raises RequestError."""
    visits_left = MAX_VISITS + len(keys.living) - _compared(keys, txn)
    if visits_left < 0:
        raise RequestError(TOO_MANY_OPERATIONS)
    return visits_left


def _compared(keys: Keyspace, txn: Sequence[Any]) -> int:
    """The number of keys in the ranges of all comparisons."""
    found = 0
    for compare in txn[0]:
        if compare[1]:
            found += keys.living.count(compare[0], compare[1])
    for operation in (*txn[1], *txn[2]):
        if operation[-1] == _TXN:
            found += _compared(keys, operation)
    return found


def _check_sizes(keys: Keyspace, operations: Sequence[Any], visits_left: int) -> None:
    writes = [place for place, operation in enumerate(operations) if operation[-1] != _RANGE]
    records_left = MAX_RECORDS + len(keys.living)
    for place, read in enumerate(operations):
        if read[-1] == _RANGE and read[1] and not read[7]:
            found = keys.living.count(read[0], read[1])
            returned = min(found, read[2]) if read[2] > 0 else found
            records_left -= returned
            if writes and writes[0] < place < writes[-1] and read[3] <= 0:
                visits_left -= returned if ranges.stops_early(read) else found
    if visits_left < 0 or records_left < 0:
        raise RequestError(TOO_MANY_OPERATIONS)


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
    keys.delete_all(records)
    return DeleteResult(keys.visible_revision, len(records), records if prev_kv else ())


def _choose(keys: Keyspace, txn: Sequence[Any]) -> _Branch:
    branch = _Branch(all(comparisons.holds(keys, compare) for compare in txn[0]))
    for row in txn[1] if branch.succeeded else txn[2]:
        if row[-1] == _TXN:
            nested = _choose(keys, row)
            branch.operations.append(nested)
            branch.flat += nested.flat
        else:
            branch.operations.append(row)
            branch.flat.append(row)
    return branch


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
        if revision := operation[3]:
            if revision > keys.revision:
                raise RequestError(FUTURE_REVISION)
            if revision < keys.compacted:
                raise RequestError(COMPACTED)


class _Run:
    """Executes the chosen operations. `postponed` has the steps that complete their ranges."""

    __slots__ = ("_keys", "_writes_left", "postponed")

    def __init__(self, keys: Keyspace, writes: int) -> None:
        self._keys = keys
        self._writes_left = writes
        self.postponed: list[Iterator[None]] = []

    def branch(self, branch: _Branch) -> TxnResult:
        return TxnResult(0, branch.succeeded, [self._one(operation) for operation in branch.operations])

    def _one(self, operation: Any) -> OperationResult:
        if isinstance(operation, _Branch):
            return self.branch(operation)
        if operation[-1] == _RANGE:
            return self._range(operation)
        self._writes_left -= 1
        return put(self._keys, operation) if operation[-1] == _PUT else delete_range(self._keys, operation)

    def _range(self, request: Sequence[Any]) -> RangeResult:
        result = ranges.begin(self._keys, request)
        if self._keys.changes and self._writes_left and request[3] <= 0:
            result.finish()
        elif result.rest is not None:
            self.postponed.append(result.rest)
            result.rest = None
        return result
