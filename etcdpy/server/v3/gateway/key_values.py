"""Encodes the store's results and events, which most responses consist of, without making messages of them first.

The texts come in parts, none with many records or a large value, so that the caller can divide its work.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from etcdpy.server.v3.gateway.json_codec import base64, key_value
from etcdpy.server.v3.store.ranges import RangeResult
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.transaction import DeleteResult, PutResult, TxnResult

VALUE_BYTES_AT_ONCE: Final = 3 << 14
"""A multiple of three, so that base64 needs no padding."""

_NAMES: Final[dict[type, str]] = {
    RangeResult: "response_range",
    PutResult: "response_put",
    DeleteResult: "response_delete_range",
    TxnResult: "response_txn",
}


def result_text(result: Any, header: str) -> str | None:
    """The same as `result_parts` for the most frequent results, but faster. None for all others."""
    if isinstance(result, PutResult) and result.previous is None:
        return f'{{"header":{header}}}'
    if isinstance(result, RangeResult) and result.count == 1 and result.records and _is_small(result.records[0]):
        return f'{{"header":{header},"kvs":[{key_value(result.records[0], not result.keys_only)}],"count":"1"}}'
    return None


def result_parts(result: Any, header: str) -> Iterator[str]:
    yield f'{{"header":{header}'
    if isinstance(result, RangeResult):
        yield from _records("kvs", result.records, not result.keys_only)
        yield (',"more":true' if result.more else "") + (f',"count":"{result.count}"' if result.count else "")
    elif isinstance(result, PutResult):
        if result.previous is not None:
            yield from _record(',"prev_kv":', result.previous, True)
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
        start = f'{"," if place else ""}{{{kind}"kv":'
        if before is None and _is_small(record):
            yield f"{start}{key_value(record, True)}}}"
            continue
        yield from _record(start, record, True)
        if before is not None:
            yield from _record(',"prev_kv":', before, True)
        yield "}"


def _is_small(record: Record) -> bool:
    return len(record.value) <= VALUE_BYTES_AT_ONCE


def _record(before: str, record: Record, has_value: bool) -> Iterator[str]:
    if not has_value or _is_small(record):
        yield before + key_value(record, has_value)
        return
    start, lease, end = key_value(record, False)[:-1].partition(',"lease"')
    yield f'{before}{start},"value":"'
    for first in range(0, len(record.value), VALUE_BYTES_AT_ONCE):
        yield base64(record.value[first : first + VALUE_BYTES_AT_ONCE])
    yield f'"{lease}{end}}}'


def _records(name: str, records: Sequence[Record], has_values: bool) -> Iterator[str]:
    before = f',"{name}":['
    for record in records:
        if _is_small(record):
            yield before + key_value(record, has_values)
        else:
            yield from _record(before, record, has_values)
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
