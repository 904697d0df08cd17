"""Encodes the store's results and events, which most responses consist of, without making messages of them first.

The texts come in parts, none with many records, so that the caller can divide its work.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from etcdpy.v3.gateway.json_codec import key_value
from etcdpy.v3.store.ranges import RangeResult
from etcdpy.v3.store.record import Record
from etcdpy.v3.store.transaction import DeleteResult, PutResult, TxnResult

_NAMES: Final[dict[type, str]] = {
    RangeResult: "response_range",
    PutResult: "response_put",
    DeleteResult: "response_delete_range",
    TxnResult: "response_txn",
}


def result_text(result: Any, header: str) -> str:
    """The same as `result_parts`, in one piece. It is faster for the most frequent results."""
    if isinstance(result, PutResult) and result.previous is None:
        return f'{{"header":{header}}}'
    if isinstance(result, RangeResult) and result.count == 1 and result.records:
        return f'{{"header":{header},"kvs":[{key_value(result.records[0], not result.keys_only)}],"count":"1"}}'
    return "".join(result_parts(result, header))


def result_parts(result: Any, header: str) -> Iterator[str]:
    yield f'{{"header":{header}'
    if isinstance(result, RangeResult):
        yield from _records("kvs", result.records, not result.keys_only)
        yield (',"more":true' if result.more else "") + (f',"count":"{result.count}"' if result.count else "")
    elif isinstance(result, PutResult):
        yield "" if result.previous is None else f',"prev_kv":{key_value(result.previous, True)}'
    elif isinstance(result, DeleteResult):
        yield f',"deleted":"{result.deleted}"' if result.deleted else ""
        yield from _records("prev_kvs", result.previous, True)
    else:
        yield ',"succeeded":true' if result.succeeded else ""
        yield from _responses(result.responses)
    yield "}"


def event_parts(records: Sequence[Record], previous: Sequence[Record | None] | None) -> Iterator[str]:
    """The elements of the list `events`."""
    for place, record in enumerate(records):
        before = None if previous is None else previous[place]
        kind = "" if record.version else '"type":"DELETE",'
        prev_kv = "" if before is None else f',"prev_kv":{key_value(before, True)}'
        yield f'{"," if place else ""}{{{kind}"kv":{key_value(record, True)}{prev_kv}}}'


def _records(name: str, records: Sequence[Record], has_values: bool) -> Iterator[str]:
    before = f',"{name}":['
    for record in records:
        yield before + key_value(record, has_values)
        before = ","
    if records:
        yield "]"


def _responses(results: Sequence[Any]) -> Iterator[str]:
    """As in etcd, their headers have only the revision, and that of a nested transaction is empty."""
    before = ',"responses":['
    for result in results:
        yield f'{before}{{"{_NAMES[type(result)]}":'
        yield from result_parts(result, f'{{"revision":"{result.revision}"}}' if result.revision else "{}")
        yield "}"
        before = ","
    if results:
        yield "]"
