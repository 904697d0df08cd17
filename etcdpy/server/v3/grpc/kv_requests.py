"""Decodes Range, Put, DeleteRange and Txn directly into their commands.

The way through `codec.py` and `Fields` takes longer than all other work for such a request. This one understands what
protobuf's encoders write: known fields, in the order of their numbers. For all else it raises `Unusual`, and the caller
takes the general way. The tags are those of `base/protocol/messages.py`, and the tests compare both ways.
"""

from __future__ import annotations

from typing import Any, Final

from etcdpy.server.v3.commands import NO_OPERATION, Compare, CompareTarget, DeleteRange, Op, Put, Range, Txn, from_row
from etcdpy.server.v3.errors import TOO_MANY_OPERATIONS, RequestError
from etcdpy.server.v3.grpc.wire import LENGTH, VARINT, Reader
from etcdpy.server.v3.rpc.kv_requests import MAX_DEPTH

_VALUE: Final = int(CompareTarget.VALUE)
_FIRST_OPERAND: Final = 4
"""A compare has one field for each of the five targets, in their order, from this number on."""
_RANGE: Final = int(Op.RANGE)
_PUT: Final = int(Op.PUT)
_DELETE_RANGE: Final = int(Op.DELETE_RANGE)
_TXN: Final = int(Op.TXN)


class KvReader(Reader):
    """`all_serializable` says whether the request has ranges, and all of them are serializable."""

    def __init__(self, data: bytes, max_values: int) -> None:
        super().__init__(data)
        self.all_serializable = False
        self._has_linearizable = False
        self._values_left = max_values

    def command(self, op: int) -> Any:
        """Reads the whole request. Raises `Unusual` or RequestError."""
        command = self._operation(op, 0)
        self.leave()
        return command

    def _operation(self, op: int, depth: int) -> Any:
        if op == _RANGE:
            return self._range()
        if op == _PUT:
            return self._put()
        if op == _TXN:
            return self._txn(depth)
        key, end = self.read_bytes(1 << 3 | LENGTH), self.read_bytes(2 << 3 | LENGTH)
        return from_row(DeleteRange, (key, end, self.read_bool(3 << 3 | VARINT), _DELETE_RANGE))

    def _range(self) -> Any:
        key, end = self.read_bytes(1 << 3 | LENGTH), self.read_bytes(2 << 3 | LENGTH)
        if self._at == self._end:
            self.all_serializable, self._has_linearizable = False, True
            return from_row(Range, (key, end, 0, 0, 0, 0, False, False, 0, 0, 0, 0, _RANGE))
        limit, revision = self.read_int64(3 << 3 | VARINT), self.read_int64(4 << 3 | VARINT)
        order, target = self.read_enum(5 << 3 | VARINT), self.read_enum(6 << 3 | VARINT)
        if not self.read_bool(7 << 3 | VARINT):
            self._has_linearizable = True
        self.all_serializable = not self._has_linearizable
        keys_only, count_only = self.read_bool(8 << 3 | VARINT), self.read_bool(9 << 3 | VARINT)
        min_mod, max_mod = self.read_int64(10 << 3 | VARINT), self.read_int64(11 << 3 | VARINT)
        min_create, max_create = self.read_int64(12 << 3 | VARINT), self.read_int64(13 << 3 | VARINT)
        return from_row(
            Range,
            (key, end, limit, revision, order, target, keys_only, count_only,
             min_mod, max_mod, min_create, max_create, _RANGE),
        )  # fmt: skip

    def _put(self) -> Any:
        key, value = self.read_bytes(1 << 3 | LENGTH), self.read_bytes(2 << 3 | LENGTH)
        if self._at == self._end:
            return from_row(Put, (key, value, 0, False, False, False, _PUT))
        lease, prev_kv = self.read_int64(3 << 3 | VARINT), self.read_bool(4 << 3 | VARINT)
        ignore_value, ignore_lease = self.read_bool(5 << 3 | VARINT), self.read_bool(6 << 3 | VARINT)
        return from_row(Put, (key, value, lease, prev_kv, ignore_value, ignore_lease, _PUT))

    def _txn(self, depth: int) -> Any:
        if depth > MAX_DEPTH:
            raise RequestError(TOO_MANY_OPERATIONS)
        compares: list[Any] = []
        while self.has(1 << 3 | LENGTH):
            compares.append(self._compare())
        success = self._branch(2 << 3 | LENGTH, depth)
        return from_row(Txn, (compares, success, self._branch(3 << 3 | LENGTH, depth), _TXN))

    def _compare(self) -> Any:
        """As in etcd, an operand for another target counts as zero. Here that is unusual."""
        outer = self._enter_value()
        result, target = self.read_enum(1 << 3 | VARINT), self.read_enum(2 << 3 | VARINT)
        key = self.read_bytes(3 << 3 | LENGTH)
        operand: Any = 0
        if target == _VALUE:
            operand = self.read_bytes(_FIRST_OPERAND + target << 3 | LENGTH)
        elif target <= _VALUE + 1:
            operand = self.read_int64(_FIRST_OPERAND + target << 3 | VARINT)
        end = self.read_bytes(64 << 3 | LENGTH)
        self.leave(outer)
        return from_row(Compare, (key, end, target, result, operand))

    def _branch(self, tag: int, depth: int) -> list[Any]:
        """The four fields of a RequestOp are in the order of their `Op`."""
        operations: list[Any] = []
        while self.has(tag):
            outer = self._enter_value()
            operation: Any = NO_OPERATION
            for index in range(4):
                if self.has(index + 1 << 3 | LENGTH):
                    inner = self.enter()
                    operation = self._operation(_RANGE + index, depth + 1)
                    self.leave(inner)
                    break
            self.leave(outer)
            operations.append(operation)
        return operations

    def _enter_value(self) -> int:
        self._values_left -= 1
        if self._values_left < 0:
            raise RequestError(TOO_MANY_OPERATIONS)
        return self.enter()
