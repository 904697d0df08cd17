"""Executes a transaction (etcd 3.5, etcdserver/apply.go).

First, all comparisons are evaluated, also those of nested transactions, and each transaction gets its branch. Then all
operations of these branches are checked. Only then are they executed, in their order. So an error means that nothing
has changed.

A range of several keys is read later, in slices, at the revision that it saw. So only the member that responds reads
it. The exception is a range between two writes, because no revision has that state.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final, TypeAlias

from etcdpy.server.v3.commands import OPEN_END, Compare, DeleteRange, Put, Range, Txn
from etcdpy.server.v3.errors import COMPACTED, FUTURE_REVISION, KEY_NOT_FOUND, TOO_MANY_OPERATIONS, RequestError
from etcdpy.server.v3.store import comparisons, ranges
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.ranges import RangeResult
from etcdpy.server.v3.store.record import Record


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
_Simple: TypeAlias = Range | Put | DeleteRange


class _Branch:
    """The chosen operations of a transaction. A nested transaction is a branch, too. `flat` has its operations
    instead, so these are all, in the order in which they are executed."""

    __slots__ = ("flat", "operations", "succeeded")

    def __init__(self, succeeded: bool) -> None:
        self.succeeded = succeeded
        self.operations: list[_Simple | _Branch] = []
        self.flat: list[_Simple] = []


MAX_VISITS: Final = 200_000
"""While it is applied, a transaction may visit this many keys more than the store has. Otherwise, a small transaction
could keep all members busy for seconds, and again after a restart."""

MAX_RECORDS: Final = 2_000_000
"""The ranges of a transaction may return this many keys more than the store has."""


def execute(keys: Keyspace, txn: Txn) -> TxnResult:
    """Like `begin`, with a complete result, and with the limit of version 0.2: each range counts with all its keys."""
    if _visits(keys, txn) > _max_visits(keys):
        raise RequestError(TOO_MANY_OPERATIONS)
    result = begin(keys, txn)
    for _ in result.rest or ():
        pass
    result.rest = None
    return result


def begin(keys: Keyspace, txn: Txn) -> TxnResult:
    """The caller ends the revision."""
    guarded = _guarded_put(txn)
    if guarded is not None and comparisons.holds(keys, txn.compares[0]):
        _check_put(keys, guarded, ())
        return TxnResult(keys.next_revision, True, [put(keys, guarded)])
    visits_left = _max_visits(keys) - compared_keys(keys, txn)
    branch = _choose(keys, txn)
    operations = branch.flat
    reads: list[Range] = []
    deletions: list[DeleteRange] = []
    for operation in operations:
        if isinstance(operation, Put):
            _check_put(keys, operation, deletions)
        elif isinstance(operation, Range):
            reads.append(operation)
        else:
            deletions.append(operation)
    if reads:
        _check_ranges(keys, reads)
        _check_sizes(keys, operations, visits_left)
    run = _Run(keys, len(operations) - len(reads))
    result = run.branch(branch)
    result.revision = keys.visible_revision
    if run.postponed:
        result.rest = chain(*run.postponed)
    return result


def _guarded_put(txn: Txn) -> Put | None:
    """The put of a transaction that compares one key, and then puts one. Nearly all writes of Kubernetes do, and no
    limit affects them."""
    compares, success, failure = txn.compares, txn.success, txn.failure
    if len(compares) != 1 or compares[0].end or len(success) != 1:
        return None
    if failure and (len(failure) != 1 or not isinstance(failure[0], Range)):
        return None
    write = success[0]
    return write if isinstance(write, Put) else None


def _max_visits(keys: Keyspace) -> int:
    return MAX_VISITS + len(keys.living)


def compared_keys(keys: Keyspace, txn: Txn) -> int:
    """The number of keys in the ranges of all comparisons. Raises RequestError if these are too many."""
    found = 0
    for compare in txn.compares:
        if compare.end:
            found += keys.living.count(compare.key, compare.end)
    for operation in (*txn.success, *txn.failure):
        if isinstance(operation, Txn):
            found += compared_keys(keys, operation)
    if found and found > _max_visits(keys):
        raise RequestError(TOO_MANY_OPERATIONS)
    return found


def _check_sizes(keys: Keyspace, operations: list[_Simple], visits_left: int) -> None:
    writes = [place for place, operation in enumerate(operations) if not isinstance(operation, Range)]
    records_left = MAX_RECORDS + len(keys.living)
    for place, read in enumerate(operations):
        if isinstance(read, Range) and read.end and not read.count_only:
            found = keys.living.count(read.key, read.end)
            returned = min(found, read.limit) if read.limit > 0 else found
            records_left -= returned
            if writes and writes[0] < place < writes[-1] and read.revision <= 0:
                visits_left -= returned if ranges.stops_early(read) else found
    if visits_left < 0 or records_left < 0:
        raise RequestError(TOO_MANY_OPERATIONS)


def _visits(keys: Keyspace, txn: Txn) -> int:
    """The number of keys in all ranges."""
    found = sum(ranges.count(keys, compare.key, compare.end) for compare in txn.compares if compare.end)
    for operation in (*txn.success, *txn.failure):
        if isinstance(operation, Txn):
            found += _visits(keys, operation)
        elif not isinstance(operation, Put) and operation.end:
            found += ranges.count(keys, operation.key, operation.end)
    return found


def put(keys: Keyspace, command: Put) -> PutResult:
    key, value, lease = command.key, command.value, command.lease
    existing = keys.living.get(key)
    if command.ignore_value or command.ignore_lease:
        if existing is None:
            raise RequestError(KEY_NOT_FOUND)
        value = existing.value if command.ignore_value else value
        lease = existing.lease if command.ignore_lease else lease
    keys.put(key, value, lease, existing)
    return PutResult(keys.next_revision, existing if command.prev_kv else None)


def delete_range(keys: Keyspace, command: DeleteRange) -> DeleteResult:
    records = ranges.between(keys, command.key, command.end)
    keys.delete_all(records)
    return DeleteResult(keys.visible_revision, len(records), records if command.prev_kv else ())


def _choose(keys: Keyspace, txn: Txn) -> _Branch:
    branch = _Branch(_all_hold(keys, txn.compares))
    for operation in txn.success if branch.succeeded else txn.failure:
        if isinstance(operation, Txn):
            nested = _choose(keys, operation)
            branch.operations.append(nested)
            branch.flat += nested.flat
        else:
            branch.operations.append(operation)
            branch.flat.append(operation)
    return branch


def _all_hold(keys: Keyspace, compares: Sequence[Compare]) -> bool:
    for compare in compares:  # noqa: SIM110 - a loop is faster than a generator
        if not comparisons.holds(keys, compare):
            return False
    return True


def _check_put(keys: Keyspace, put: Put, deletions_before: Sequence[DeleteRange]) -> None:
    if (put.ignore_value or put.ignore_lease) and not _is_left(keys, put.key, deletions_before):
        raise RequestError(KEY_NOT_FOUND)
    if put.lease:
        keys.leases.existing(put.lease)


def _is_left(keys: Keyspace, key: bytes, deletions: Sequence[DeleteRange]) -> bool:
    return keys.living.get(key) is not None and not any(_contains(deletion, key) for deletion in deletions)


def _contains(deletion: DeleteRange, key: bytes) -> bool:
    begin, end = deletion.key, deletion.end
    return begin == key if not end else begin <= key and (end == OPEN_END or key < end)


def _check_ranges(keys: Keyspace, reads: list[Range]) -> None:
    """As in etcd, a negative revision can be compacted, too."""
    for read in reads:
        if revision := read.revision:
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

    def _one(self, operation: _Simple | _Branch) -> OperationResult:
        if isinstance(operation, _Branch):
            return self.branch(operation)
        if isinstance(operation, Range):
            return self._range(operation)
        self._writes_left -= 1
        return put(self._keys, operation) if isinstance(operation, Put) else delete_range(self._keys, operation)

    def _range(self, request: Range) -> RangeResult:
        result = ranges.begin(self._keys, request)
        if self._keys.changes and self._writes_left and request.revision <= 0:
            result.finish()
        elif result.rest is not None:
            self.postponed.append(result.rest)
            result.rest = None
        return result
