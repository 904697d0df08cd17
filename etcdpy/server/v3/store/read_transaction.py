"""Executes a transaction that only reads, with its comparisons in slices.

Both branches begin at once, so they see the same revision as the comparisons. Only the chosen one is completed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from etcdpy.server.v3.commands import Compare, Operation, Txn
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store import comparisons, transaction
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.transaction import TxnResult


def begin(keys: Keyspace, txn: Txn, on_chosen: Callable[[TxnResult], None]) -> TxnResult:
    """All operations of `txn` are ranges. The result's `rest` raises the RequestError of the chosen branch."""
    transaction.compared_keys(keys, txn)
    result = TxnResult(keys.revision, True, [])
    success, failure = _begun(keys, txn.success), _begun(keys, txn.failure)

    def steps() -> Iterator[None]:
        yield from _compare(keys, txn.compares, result)
        chosen = success if result.succeeded else failure
        if isinstance(chosen, RequestError):
            raise chosen
        result.responses = chosen.responses
        on_chosen(result)
        if chosen.rest is not None:
            yield from chosen.rest

    result.rest = steps()
    return result


def _begun(keys: Keyspace, reads: Sequence[Operation]) -> TxnResult | RequestError:
    try:
        return transaction.begin(keys, Txn((), reads, ()))
    except RequestError as refusal:
        return refusal.with_traceback(None)  # its frames would refer back to it


def _compare(keys: Keyspace, compares: Sequence[Compare], result: TxnResult) -> Iterator[None]:
    for compare in compares:
        for is_true in comparisons.in_slices(keys, compare, result.revision):
            if not is_true:
                result.succeeded = False
                return
            yield None
