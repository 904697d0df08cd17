"""The service KV: reads, writes, transactions and compaction (etcd 3.5, etcdserver/v3_server.go)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from etcdpy.v3.checks import check
from etcdpy.v3.commands import (
    Caller,
    Compact,
    Compare,
    CompareTarget,
    DeleteRange,
    Op,
    Put,
    Range,
    Txn,
)
from etcdpy.v3.errors import RESOURCE_EXHAUSTED, TOO_MANY_OPERATIONS, ErrorKind, RequestError
from etcdpy.v3.gateway.json_codec import Fields
from etcdpy.v3.service import Service
from etcdpy.v3.state_machine import check as check_permission
from etcdpy.v3.store.ranges import RangeResult
from etcdpy.v3.store.transaction import DeleteResult, OperationResult, PutResult, TxnResult

Done: TypeAlias = Callable[[Fields | RequestError], None]

PUT_BYTES: Final = 256
"""etcd adds this to the size of each key when it compares the size of the store with the quota."""

MAX_ANSWER_BYTES: Final = 64 << 20
"""A client that needs more must read it in parts, with a `limit`."""

MAX_DEPTH: Final = 128
"""The limit for nested transactions. Valid ones have fewer levels: each allows fewer operations than its parent."""

_TARGETS: Final = {
    CompareTarget.VERSION: ("version", 0),
    CompareTarget.CREATE: ("create_revision", 0),
    CompareTarget.MOD: ("mod_revision", 0),
    CompareTarget.VALUE: ("value", b""),
    CompareTarget.LEASE: ("lease", 0),
}


class Keys:
    """The functions call `done` once, now or later, with an answer or a RequestError. They may also raise a
    RequestError instead."""

    def __init__(self, service: Service, max_txn_operations: int) -> None:
        self._service = service
        self._machine = service.machine
        self._max_txn_operations = max_txn_operations

    def range(self, request: Fields, token: str | None, done: Done) -> None:
        """A learner answers only serializable reads."""
        read, serializable = range_of(request), request.get("serializable", False)
        if not serializable:
            self._service.check_vote()
        check(read)
        self._read(read, token, serializable, done)

    def put(self, request: Fields, token: str | None, done: Done) -> None:
        put = put_of(request)
        if not self._service.quota.has_space(PUT_BYTES + len(put.key) + len(put.value)):
            self._service.refuse_without_space(done)
            return
        check(put)
        self._write(put, token, done)

    def delete_range(self, request: Fields, token: str | None, done: Done) -> None:
        deletion = delete_range_of(request)
        check(deletion)
        self._write(deletion, token, done)

    def txn(self, request: Fields, token: str | None, done: Done) -> None:
        txn = txn_of(request)
        is_read = all(one is not None and one.op == Op.RANGE for one in (*txn.success, *txn.failure))
        if not is_read and not self._service.quota.has_space(PUT_BYTES):
            self._service.refuse_without_space(done)
            return
        check(txn, self._max_txn_operations)
        if is_read:
            # A transaction without reads only compares keys, and its answer must not be old.
            reads = [one["request_range"] for one in (*request.get("success", ()), *request.get("failure", ()))]
            self._read(txn, token, bool(reads) and all(read.get("serializable") for read in reads), done)
        else:
            self._write(txn, token, done)

    async def compact(self, request: Fields, token: str | None) -> Fields:
        """With `physical`, waits until the old versions don't need any memory."""
        caller = self._service.identify(token)
        self._machine.auth.check_administrator(caller)
        await self._service.write(Compact(request.get("revision", 0)), caller)
        if request.get("physical"):
            await self._service.trimmed()
        return {"header": self._service.header()}

    def _write(self, command: Put | DeleteRange | Txn, token: str | None, done: Done) -> None:
        caller = self._service.identify(token)
        self._service.propose(command, caller, lambda result: done(self._answer(result, is_write=True)))

    def _read(self, read: Range | Txn, token: str | None, serializable: bool, done: Done) -> None:
        """Reads the store of this member. Without `serializable`, the answer has everything that was acknowledged
        before the request."""
        if serializable:
            done(self._read_now(read, token))
        else:
            self._service.read_index(lambda failure: done(failure or self._read_now(read, token)))

    def _read_now(self, read: Range | Txn, token: str | None) -> Fields | RequestError:
        machine = self._machine
        try:
            caller: Caller | None = self._service.identify(token)
            if machine.auth.enabled:
                check_permission(machine, read, caller)
            return self._answer(machine.store.txn(read) if isinstance(read, Txn) else machine.store.range(read))
        except RequestError as refusal:
            return refusal

    def _answer(self, result: OperationResult | RequestError, *, is_write: bool = False) -> Fields | RequestError:
        if isinstance(result, RequestError):
            return result
        size = _size_of(result)
        if size > MAX_ANSWER_BYTES:
            text = f"grpc: received message larger than max ({size} vs. {MAX_ANSWER_BYTES})"
            return RequestError(ErrorKind(RESOURCE_EXHAUSTED, f"{text}; the request was applied" if is_write else text))
        answer = fields_of(result)
        answer["header"] = self._service.header(result.revision)
        return answer


# Requests


def range_of(request: Fields) -> Range:
    given = request.get
    return Range(
        given("key", b""),
        given("range_end", b""),
        given("limit", 0),
        given("revision", 0),
        given("sort_order", 0),
        given("sort_target", 0),
        given("keys_only", False),
        given("count_only", False),
        given("min_mod_revision", 0),
        given("max_mod_revision", 0),
        given("min_create_revision", 0),
        given("max_create_revision", 0),
    )


def put_of(request: Fields) -> Put:
    given = request.get
    return Put(
        given("key", b""),
        given("value", b""),
        given("lease", 0),
        given("prev_kv", False),
        given("ignore_value", False),
        given("ignore_lease", False),
    )


def delete_range_of(request: Fields) -> DeleteRange:
    return DeleteRange(request.get("key", b""), request.get("range_end", b""), request.get("prev_kv", False))


def txn_of(request: Fields, depth: int = 0) -> Txn:
    if depth > MAX_DEPTH:
        raise RequestError(TOO_MANY_OPERATIONS)
    return Txn(
        [_compare_of(one) for one in request.get("compare", ())],
        [_operation_of(one, depth) for one in request.get("success", ())],
        [_operation_of(one, depth) for one in request.get("failure", ())],
    )


def _compare_of(request: Fields) -> Compare:
    """As in etcd, a value for another target counts as zero."""
    target = request.get("target", 0)
    name, zero = _TARGETS.get(target, ("", 0))
    return Compare(
        request.get("key", b""),
        request.get("range_end", b""),
        target,
        request.get("result", 0),
        request.get(name, zero),
    )


def _operation_of(request: Fields, depth: int) -> Any:
    """None for an operation without a request."""
    match request:
        case {"request_range": read}:
            return range_of(read)
        case {"request_put": put}:
            return put_of(put)
        case {"request_delete_range": deletion}:
            return delete_range_of(deletion)
        case {"request_txn": txn}:
            return txn_of(txn, depth + 1)
    return None


# Answers


def _size_of(result: OperationResult) -> int:
    """The bytes of all keys and values."""
    if isinstance(result, TxnResult):
        return sum(map(_size_of, result.responses))
    if isinstance(result, PutResult):
        return len(result.previous.value) if result.previous else 0
    if isinstance(result, RangeResult) and result.keys_only:
        return sum([len(record.key) for record in result.records])
    records = result.records if isinstance(result, RangeResult) else result.previous
    return sum([len(record.key) + len(record.value) for record in records])


def fields_of(result: OperationResult) -> Fields:
    """The answer to an operation, without its header."""
    if isinstance(result, RangeResult):
        return {
            "kvs": result.records,
            "more": result.more,
            "count": result.count,
            "keys_only": result.keys_only,
        }
    if isinstance(result, PutResult):
        return {"prev_kv": result.previous}
    if isinstance(result, DeleteResult):
        return {"deleted": result.deleted, "prev_kvs": result.previous}
    return {"succeeded": result.succeeded, "responses": [_operation_answer(one) for one in result.responses]}


def _operation_answer(result: OperationResult) -> Fields:
    """As in etcd, its header has only the revision, and that of a nested transaction is empty."""
    answer = fields_of(result)
    answer["header"] = {"revision": result.revision}
    if isinstance(result, RangeResult):
        return {"response_range": answer}
    if isinstance(result, PutResult):
        return {"response_put": answer}
    if isinstance(result, DeleteResult):
        return {"response_delete_range": answer}
    assert isinstance(result, TxnResult)
    return {"response_txn": answer}
