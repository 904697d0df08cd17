"""What fills the stores: the bytes that the quota counts, by prefix.

A scan takes steps of about a millisecond, and holds back neither writes nor compactions. So each key counts once, as it
was at its step. Only the largest prefixes are kept.
"""

from __future__ import annotations

import re
from collections.abc import Generator, Iterator
from heapq import heappop, heappush
from typing import Any, Final

from etcdpy.server.v2.store import store as v2
from etcdpy.server.v2.store.key_node import Directory, File, Node
from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.keyspace import KEY_BYTES, VERSION_BYTES
from etcdpy.server.v3.store.store import Store
from etcdpy.server.web.keys import node_at
from etcdpy.server.web.v3.readable import Span

MAX_ROWS: Final = 10_000
MAX_NAME_BYTES: Final = 2 << 20
"""For the prefixes of all rows together."""
AT_ONCE: Final = 500

Steps = Generator[None, None, list[dict[str, Any]]]


class _Largest:
    """The largest rows. A last row has the sum of the rest, with their number as `others`."""

    def __init__(self, prefix: bytes, limit: int) -> None:
        self._prefix = prefix
        self._limit = limit
        self._heap: list[tuple[int, int, bytes, int, int, int]] = []
        self._too_small = 0
        self._name_bytes = self._count = self._keys = self._size = self._history = 0

    def add(self, prefix: bytes, keys: int, size: int, history: int) -> None:
        self._count += 1
        self._keys += keys
        self._size += size
        self._history += history
        if size + history > self._too_small:
            heappush(self._heap, (size + history, -self._count, prefix, keys, size, history))
            self._name_bytes += len(prefix)
            while len(self._heap) > (self._limit if self._name_bytes <= MAX_NAME_BYTES else 1):
                self._too_small, _, dropped, _, _, _ = heappop(self._heap)
                self._name_bytes -= len(dropped)

    def rows(self) -> Steps:
        rows = []
        while self._heap:
            _, _, prefix, keys, size, history = heappop(self._heap)
            rows.append(_row(prefix, keys, size, history))
            self._keys -= keys
            self._size -= size
            self._history -= history
            if len(rows) % AT_ONCE == 0:
                yield None
        rows.reverse()
        if others := self._count - len(rows):
            rows.append(_row(self._prefix, self._keys, self._size, self._history) | {"others": others})
        return rows


def _row(prefix: bytes, keys: int, size: int, history: int) -> dict[str, Any]:
    return {"prefix": prefix.hex(), "keys": keys, "bytes": size, "history_bytes": history}


def of_v3(store: Store, prefix: bytes, depth: int, limit: int) -> Steps:
    """A row for each prefix that has `depth` more slashes, and for each key with fewer. The keys are sorted, so one row
    is complete before the next begins. Old versions and deleted keys are history."""
    largest, begin, end = _Largest(prefix, limit), prefix, Span.of_prefix(prefix).end or OPEN_END
    name, is_prefix = prefix, depth == 0
    up_to_depth = re.compile(rb"(?:[^/]*+/){%d}" % min(depth, MAX_NAME_BYTES)).match
    start = len(prefix) + 1  # a slash directly after the prefix is no level, so `/app` has the rows of `/app/`
    keys = size = history = versions = 0
    while records := slices.newest(store.keys, begin, end, AT_ONCE):
        for record in records:
            key = record.key
            if not (is_prefix and key.startswith(name)):
                if size or history:
                    largest.add(name, keys, size, history)
                found = up_to_depth(key, start)
                name, is_prefix = (key, False) if found is None else (key[: found.end()], True)
                keys = size = history = 0
            if record.version:
                keys += 1
                size += KEY_BYTES + VERSION_BYTES + len(key) + len(record.value)
            else:
                history += KEY_BYTES + VERSION_BYTES + len(key)
            older = record.previous
            while older is not None:
                history += VERSION_BYTES + len(older.value)
                older = older.previous
                versions += 1
                if versions % AT_ONCE == 0:
                    yield None
        begin = records[-1].key + b"\0"
        yield None
    if size or history:
        largest.add(name, keys, size, history)
    return (yield from largest.rows())


def of_v2(store: v2.Store, prefix: bytes, limit: int) -> Steps:
    """A row for each child of a directory, also for hidden ones."""
    prefix = prefix.removesuffix(b"/") + b"/"
    largest, visited = _Largest(prefix, limit), 0
    directory = prefix.decode("utf-8", "surrogateescape")
    top_path = v2.PathSize(directory[:-1])
    for name, top in _children(node_at(store, directory)):
        keys = size = 0
        pending = [(top_path, iter([(name, top)]))]
        while pending:
            parent, children = pending[-1]
            for part, node in children:
                size += parent.child_bytes(part, node)
                visited += 1
                if visited % AT_ONCE == 0:
                    yield None
                if isinstance(node, Directory):
                    pending.append((parent.below(part), _children(node)))
                    break
                keys += 1
            else:
                pending.pop()
        path = prefix + name.encode("utf-8", "surrogateescape")
        largest.add(path if isinstance(top, File) else path + b"/", keys, size, 0)
    return (yield from largest.rows())


def _children(node: Node | None) -> Iterator[tuple[str, Node]]:
    """The directory may change between two of them."""
    if isinstance(node, Directory):
        for name in list(node.children):
            if (child := node.children.get(name)) is not None:
                yield name, child
