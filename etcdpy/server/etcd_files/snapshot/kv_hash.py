"""etcd's HashKV: CRC-32C over the entries that the bucket `key` would have (etcd 3.7, storage/mvcc/hash.go)."""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from google_crc32c import extend

from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.writing import key_entries
from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store import ranges, slices
from etcdpy.server.v3.store.frozen import FrozenKeys
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record

STEP_BYTES: Final = 1 << 20
ENTRY_BYTES: Final = 4 << 10
"""An entry takes as long as so many bytes."""


def kv_hash(keys: Keyspace, revision: int) -> Generator[None, None, int]:
    """The caller pins the compacted revision until the last step."""
    return _steps(keys, FrozenKeys(keys), revision)


def _steps(keys: Keyspace, versions: FrozenKeys, revision: int) -> Generator[None, None, int]:
    living = work = 0
    for number in slices.counts(keys, b"\0", OPEN_END, revision):
        living += number
        yield None
    crc: int = extend(0, buckets.KEYS)
    for entry in key_entries(versions):
        if entry is not None:
            record, place, value = entry
            if record.mod_revision > revision:
                break
            if record.mod_revision > versions.compacted or _is_kept(record, keys, revision, living):
                crc = extend(extend(crc, place), value)
            work += ENTRY_BYTES + len(value)
        if entry is None or work >= STEP_BYTES:
            work = 0
            yield None
    return crc


def _is_kept(record: Record, keys: Keyspace, revision: int, living: int) -> bool:
    """Of the compacted versions, etcd takes those that still exist at the revision. If no key does, it takes all."""
    if not living:
        return record.version > 0
    found = ranges.between(keys, record.key, b"", revision)
    return any(record.is_same_version(one) for one in found)
