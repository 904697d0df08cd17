"""Converts the requests of the service KV to commands."""

from __future__ import annotations

from typing import Final

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Method
from etcdpy.server.v3.commands import (
    NO_OPERATION,
    Compare,
    CompareTarget,
    DeleteRange,
    Op,
    Operation,
    Put,
    Range,
    Txn,
    from_row,
)
from etcdpy.server.v3.errors import TOO_MANY_OPERATIONS, RequestError

KEY_METHODS: Final = frozenset((methods.RANGE, methods.PUT, methods.DELETE_RANGE, methods.TXN))

MAX_DEPTH: Final = 128
"""The limit for nested transactions. Valid ones have fewer levels: each allows fewer operations than its parent."""

_RANGE: Final = int(Op.RANGE)
_PUT: Final = int(Op.PUT)
_TARGETS: Final = {
    CompareTarget.VERSION: ("version", 0),
    CompareTarget.CREATE: ("create_revision", 0),
    CompareTarget.MOD: ("mod_revision", 0),
    CompareTarget.VALUE: ("value", b""),
    CompareTarget.LEASE: ("lease", 0),
}


def command_of(method: Method, request: Fields) -> tuple[Operation, bool]:
    """The command for one of the `KEY_METHODS`, and whether it is a serializable read. Raises RequestError."""
    if method is methods.RANGE:
        return range_of(request), bool(request.get("serializable"))
    if method is methods.PUT:
        return put_of(request), False
    if method is methods.DELETE_RANGE:
        return delete_range_of(request), False
    # A transaction without reads only compares keys, and its result must not be stale.
    operations = [*request.get("success", ()), *request.get("failure", ())]
    serializable = [bool(one.get("request_range", {}).get("serializable")) for one in operations]
    return txn_of(request), bool(serializable) and all(serializable)


def range_of(request: Fields) -> Range:
    fields = (
        request.get("key", b""),
        request.get("range_end", b""),
        request.get("limit", 0),
        request.get("revision", 0),
        request.get("sort_order", 0),
        request.get("sort_target", 0),
        request.get("keys_only", False),
        request.get("count_only", False),
        request.get("min_mod_revision", 0),
        request.get("max_mod_revision", 0),
        request.get("min_create_revision", 0),
        request.get("max_create_revision", 0),
        _RANGE,
    )
    command: Range = from_row(Range, fields)
    return command


def put_of(request: Fields) -> Put:
    fields = (
        request.get("key", b""),
        request.get("value", b""),
        request.get("lease", 0),
        request.get("prev_kv", False),
        request.get("ignore_value", False),
        request.get("ignore_lease", False),
        _PUT,
    )
    command: Put = from_row(Put, fields)
    return command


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


def _operation_of(request: Fields, depth: int) -> Operation:
    match request:
        case {"request_range": read}:
            return range_of(read)
        case {"request_put": put}:
            return put_of(put)
        case {"request_delete_range": deletion}:
            return delete_range_of(deletion)
        case {"request_txn": txn}:
            return txn_of(txn, depth + 1)
    return NO_OPERATION
