"""Encodes the results of Range, Put, DeleteRange and Txn: a small one at once, and a large one in pieces.

A message begins with its length. So the records of a large one are visited twice, in slices: to measure, and to encode.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from etcdpy.base.protocol.framing import prefix
from etcdpy.server.grpc.call import Call
from etcdpy.server.grpc.outbox import PIECE_BYTES
from etcdpy.server.v3.grpc.records import RECORDS_AT_ONCE, Parts, Records, pieces_of
from etcdpy.server.v3.grpc.wire import LENGTH, VARINT, message_field, number_field, tagged, varint
from etcdpy.server.v3.store.ranges import RangeResult
from etcdpy.server.v3.store.transaction import DeleteResult, OperationResult, PutResult, TxnResult

_RECORD_BYTES: Final = 256
"""Added for each record and operation, so that a small response has few of them."""
_RESPONSES: Final = 3 << 3 | LENGTH


class Headers:
    """Encodes the header of responses. Many in a row have the same."""

    def __init__(self, cluster_id: int, member_id: int) -> None:
        self._ids = number_field(1 << 3 | VARINT, cluster_id) + number_field(2 << 3 | VARINT, member_id)
        self._revision = -1
        self._term = -1
        self._term_field = self._field = b""

    def field(self, revision: int, term: int) -> bytes:
        if term != self._term:
            self._revision, self._term, self._term_field = -1, term, number_field(4 << 3 | VARINT, term)
        if revision != self._revision:
            self._revision = revision
            fields = b"%b\x18%b%b" % (self._ids, varint(revision), self._term_field)  # 0x18 is the tag of field 3
            self._field = tagged(1 << 3 | LENGTH, len(fields)) + fields
        return self._field


def send_result(call: Call, result: OperationResult, header: bytes) -> None:
    if isinstance(result, PutResult) and result.previous is None:
        call.send(header)
    elif _room_after(result, PIECE_BYTES if call.has_room else _RECORD_BYTES) >= 0:
        call.send(encode_result(result, header))
    else:
        call.send_pieces(result_in_pieces(result, header), _operations(result) * _RECORD_BYTES)


def _room_after(result: OperationResult, room: int) -> int:
    """Subtracts more than the result's size, and stops when `room` is negative."""
    room -= _RECORD_BYTES
    if isinstance(result, TxnResult):
        for response in result.responses:
            if room < 0:
                break
            room = _room_after(response, room)
    elif isinstance(result, PutResult):
        if result.previous is not None:
            room -= len(result.previous.key) + len(result.previous.value)
    else:
        for record in result.records if isinstance(result, RangeResult) else result.previous:
            room -= _RECORD_BYTES + len(record.key) + len(record.value)
            if room < 0:
                break
    return room


def _operations(result: OperationResult) -> int:
    """Their records have a reservation."""
    return 1 + sum([_operations(one) for one in result.responses]) if isinstance(result, TxnResult) else 1


def encode_result(result: OperationResult, header: bytes) -> bytes:
    """`header` is the encoded field."""
    if isinstance(result, PutResult) and result.previous is None:
        return header
    parts = Parts()
    parts.add(header + _numbers_of(result))
    if isinstance(result, TxnResult):
        for response in result.responses:
            operation = message_field(_tag_of(response), encode_result(response, _inner_header(response)))
            parts.add_tagged(_RESPONSES, len(operation))
            parts.add(operation)
    elif isinstance(result, RangeResult):
        for record in result.records:
            parts.add_record(2 << 3 | LENGTH, record, not result.keys_only)
    else:
        for more in _records_of(result).slices():
            parts.add(b"".join(more))
    return parts.joined()


def result_in_pieces(result: OperationResult, header: bytes) -> Iterator[bytes]:
    """The message with its prefix."""
    plan = _Plan()
    yield from plan.add(result, header)
    plan.parts.insert(0, prefix(plan.size))
    yield from pieces_of(plan.slices())


def send_chunk(call: Call, chunk: RangeResult, header: bytes) -> None:
    """Sends a RangeStreamResponse."""
    call.send_pieces(_chunk_in_pieces(chunk, header), _RECORD_BYTES)


def _chunk_in_pieces(chunk: RangeResult, header: bytes) -> Iterator[bytes]:
    plan = _Plan()
    yield from plan.add(chunk, header)
    start = tagged(1 << 3 | LENGTH, plan.size)
    plan.parts.insert(0, prefix(len(start) + plan.size) + start)
    yield from pieces_of(plan.slices())


class _Plan:
    """The parts of a large response, in which the records are not encoded yet."""

    def __init__(self) -> None:
        self.parts: list[bytes | Records] = []
        self.size = 0

    def add(self, result: OperationResult, header: bytes) -> Iterator[bytes]:
        """Yields an empty piece after each slice of work."""
        start = header + _numbers_of(result)
        self.parts.append(start)
        self.size += len(start)
        if isinstance(result, TxnResult):
            for response in result.responses:
                place, before = len(self.parts), self.size
                self.parts.append(b"")
                yield from self.add(response, _inner_header(response))
                size = self.size - before
                inner = tagged(_tag_of(response), size)
                self.parts[place] = lengths = tagged(_RESPONSES, len(inner) + size) + inner
                self.size += len(lengths)
        else:
            records = _records_of(result)
            self.parts.append(records)
            for first in range(0, len(records.records), RECORDS_AT_ONCE):
                self.size += records.size_of_slice(first)
                yield b""
        yield b""

    def slices(self) -> Iterator[list[bytes]]:
        for part in self.parts:
            if isinstance(part, Records):
                yield from part.slices()
            else:
                yield [part]


def _numbers_of(result: OperationResult) -> bytes:
    """The fields besides the header and the repeated one. Protobuf allows any order."""
    if isinstance(result, RangeResult):
        count = number_field(4 << 3 | VARINT, result.count)
        return tagged(3 << 3 | VARINT, 1) + count if result.more else count
    if isinstance(result, TxnResult):
        return number_field(2 << 3 | VARINT, int(result.succeeded))
    return number_field(2 << 3 | VARINT, result.deleted) if isinstance(result, DeleteResult) else b""


def _records_of(result: RangeResult | PutResult | DeleteResult) -> Records:
    if isinstance(result, RangeResult):
        return Records(2 << 3 | LENGTH, result.records, not result.keys_only)
    if isinstance(result, PutResult):
        return Records(2 << 3 | LENGTH, [] if result.previous is None else [result.previous], True)
    return Records(3 << 3 | LENGTH, result.previous, True)


def _inner_header(result: OperationResult) -> bytes:
    """As in etcd, the header of an operation in a transaction has only the revision."""
    return message_field(1 << 3 | LENGTH, number_field(3 << 3 | VARINT, result.revision))


def _tag_of(result: OperationResult) -> int:
    """Its field in a ResponseOp."""
    if isinstance(result, RangeResult):
        return 1 << 3 | LENGTH
    if isinstance(result, PutResult):
        return 2 << 3 | LENGTH
    return 3 << 3 | LENGTH if isinstance(result, DeleteResult) else 4 << 3 | LENGTH
