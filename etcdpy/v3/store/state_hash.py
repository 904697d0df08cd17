"""A hash over all keys at a revision, to compare members (etcd: HashKV).

Members get the same hash for the same revision, no matter how much they have compacted. It differs from etcd's hash. It
is calculated in small portions, and meanwhile the store may change: old revisions can still be read.
"""

from __future__ import annotations

from zlib import crc32

from etcdpy.v3.errors import COMPACTED, FUTURE_REVISION, RequestError
from etcdpy.v3.store import ranges
from etcdpy.v3.store.keyspace import Keyspace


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
        self._keys = keys
        self._next = b"\0"

    def step(self, limit: int) -> bool:
        """Adds at most `limit` keys, and returns whether there may be more. Raises RequestError if the revision was
        compacted in the meantime."""
        if self.revision < self._keys.compacted:
            raise RequestError(COMPACTED)
        records = ranges.between(self._keys, self._next, b"\0", self.revision, limit)
        for record in records:
            numbers = (record.create_revision, record.mod_revision, record.version, record.lease)
            head = b"%d %d %d %d %d %d " % (len(record.key), len(record.value), *numbers)
            self.value = crc32(record.value, crc32(record.key, crc32(head, self.value)))
        if len(records) < limit:
            return False
        self._next = records[-1].key + b"\0"
        return True
