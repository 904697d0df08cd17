"""v3's flat keys as a tree by `/`: one page of a directory, the keys that have changed, and the search."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping
from itertools import islice
from typing import Any, Final

from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.store import Store
from etcdpy.server.web import values
from etcdpy.server.web.search import MAX_FOUND
from etcdpy.server.web.v3.readable import Readable, Span

PAGE_ROWS: Final = 500
KEYS_AT_ONCE: Final = 500
MAX_CHANGES: Final = 2000


def page(store: Store, readable: Readable, prefix: bytes, part: Span) -> Generator[None, None, object]:
    """The first keys and directories directly below `prefix` that are within `part`. `next` is where the following page
    begins, or None. A directory costs one step, however many keys it has."""
    rest: Span | None = Span.of_prefix(prefix).within(part)
    nodes: list[Mapping[str, Any]] = []
    while rest is not None and (record := next(readable.records(store.keys.living, rest), None)):
        name, slash, _ = record.key[len(prefix) :].partition(b"/")
        row = Span.of_prefix(prefix + name + slash) if slash else Span(record.key, record.key + b"\0")
        if len(nodes) == PAGE_ROWS:
            return {"nodes": nodes, "next": row.begin.hex()}
        nodes.append(
            {"key": row.begin.hex(), "count": readable.count(store.keys.living, row)} if slash else _row(record)
        )
        rest = None if row.end is None else Span(row.end, rest.end)
        yield None
    return {"nodes": nodes, "next": None}


def changed_keys(keys: Keyspace, readable: Readable, prefix: bytes, since: int) -> list[str] | None:
    """The keys that have changed after the revision `since`. None if they are too many, or no longer known."""
    if not max(keys.compacted, 1, keys.revision - MAX_CHANGES) <= since <= keys.revision:
        return None
    changes: list[Record] = []
    for revision in range(since + 1, keys.revision + 1):
        changes += keys.history.at(revision)[: MAX_CHANGES + 1]
        if len(changes) > MAX_CHANGES:
            return None
    return sorted({one.key.hex() for one in changes if one.key.startswith(prefix) and one.key in readable})


def search(store: Store, readable: Readable, prefix: bytes, text: str) -> Generator[None, None, object]:
    """The keys with `text` in the rest of their name, and then those with it in their value, in any case. `is_cut` says
    that there are more."""
    text = text.lower()
    by_name: list[Record] = []
    by_value: list[Record] = []
    for record in _visit(store, readable, Span.of_prefix(prefix)):
        yield None
        if _contains(record.key if "/" in text else record.key[len(prefix) :], text):
            by_name.append(record)
            if len(by_name) > MAX_FOUND:
                break
        elif len(by_value) <= MAX_FOUND and _contains(record.value, text):
            by_value.append(record)
    found = by_name + by_value
    return {"nodes": [_row(record) for record in found[:MAX_FOUND]], "is_cut": len(found) > MAX_FOUND}


def _visit(store: Store, readable: Readable, rest: Span) -> Iterator[Record]:
    """Keys may change between two records, so each slice finds its place again."""
    while records := list(islice(readable.records(store.keys.living, rest), KEYS_AT_ONCE)):
        yield from records
        rest = Span(records[-1].key + b"\0", rest.end)


def _contains(data: bytes, text: str) -> bool:
    return text.encode() in data.lower() if text.isascii() else text in data.decode("utf-8", "replace").lower()


def _row(record: Record) -> Mapping[str, Any]:
    return {"key": record.key.hex(), "revision": record.mod_revision, **values.preview(record.value)}
