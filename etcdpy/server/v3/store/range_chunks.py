"""Reads a range at one revision, chunk by chunk. Between two chunks, it holds nothing of the store."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from etcdpy.server.v3.commands import Range
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.ranges import RangeResult

FIRST_CHUNK_KEYS: Final = 10
"""As in etcd, so that the client can begin at once."""
CHUNK_KEYS: Final = 999
"""One slice of the store fills a chunk, and shows where the next one begins."""
CHUNK_BYTES: Final = 256 << 10
"""Only a chunk with a single key has more bytes of keys and values."""


class RangeChunks:
    def __init__(self, request: Range) -> None:
        """The request has an end and a revision, and neither an order nor filters."""
        self.has_ended = False
        self._request = request
        self._next_key = request.key
        self._taken = 0
        self._expected = FIRST_CHUNK_KEYS

    def fill(self, chunk: RangeResult, keys: Keyspace) -> Iterator[None]:
        """Only the last chunk gets `count` and `more`. The caller pins the revision during these steps."""
        request, records, size = self._request, chunk.records, 0
        limit: int = request.limit
        most = CHUNK_KEYS if self._taken else FIRST_CHUNK_KEYS
        wanted = min(self._expected, limit - self._taken) if limit > 0 else self._expected
        for found in slices.records(keys, self._next_key, request.end, request.revision, wanted + 1):
            for record in found:
                if 0 < limit <= self._taken:
                    yield from self._count_rest(chunk, keys, record.key)
                    return
                size += len(record.key) + (0 if chunk.keys_only else len(record.value))
                if records and (size > CHUNK_BYTES or len(records) == most):
                    self._next_key, self._expected = record.key, 2 * len(records) if size > CHUNK_BYTES else CHUNK_KEYS
                    return
                records.append(record)
                self._taken += 1
            yield None
        self.has_ended, chunk.count = True, self._taken

    def _count_rest(self, chunk: RangeResult, keys: Keyspace, key: bytes) -> Iterator[None]:
        self.has_ended, chunk.count, chunk.more = True, self._taken, True
        for number in slices.counts(keys, key, self._request.end, self._request.revision):
            chunk.count += number
            yield None
