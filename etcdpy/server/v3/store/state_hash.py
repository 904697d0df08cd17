"""A hash of all keys at a revision (the method Hash, and HashKV beside members of version 0.4).

Members get the same hash for the same revision, no matter how much they have compacted. It differs from etcd's hash. It
is calculated in small portions, and meanwhile the store may change: old revisions can still be read.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.errors import COMPACTED, FUTURE_REVISION, RequestError
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record

STEP_BYTES: Final = 1 << 20


class StateHash:
    """`value` is complete after `step` has returned False. `revision` is the hashed one, and `compacted` the compacted
    revision at the beginning."""

    def __init__(self, keys: Keyspace, revision: int) -> None:
        """`revision` 0 means the newest one."""
        if 0 < revision < keys.compacted:
            raise RequestError(COMPACTED)
        if revision > keys.revision:
            raise RequestError(FUTURE_REVISION)
        self.revision = revision if revision > 0 else keys.revision
        self.compacted = keys.compacted
        self.value = 1  # an answer would leave out 0, the usual hash of no keys
        self._slices = slices.records(keys, b"\0", OPEN_END, self.revision)
        self._waiting: list[Record] = next(self._slices)[::-1]  # the rest of a slice, in reverse order

    def step(self, limit: int) -> bool:
        """Adds at most `limit` keys and about STEP_BYTES, and returns whether there may be more. The caller pins the
        revision."""
        size = 0
        while self._waiting and limit > 0 and size < STEP_BYTES:
            record = self._waiting.pop()
            numbers = (record.create_revision, record.mod_revision, record.version, record.lease)
            head = b"%d %d %d %d %d %d " % (len(record.key), len(record.value), *numbers)
            self.value = crc32(record.value, crc32(record.key, crc32(head, self.value)))
            limit, size = limit - 1, size + len(record.key) + len(record.value)
        if not self._waiting:
            found = next(self._slices, None)
            if found is None:
                return False
            self._waiting = found[::-1]
        return True
