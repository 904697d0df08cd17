"""Replaces the objects of the store by equal copies, between writes. `member/repacking.py` says why.

Readers may keep a record, so its fields are replaced in place. The record itself is replaced only if it is older than
the history, because then the store refers to it only once. That is enough: only compaction frees records, so these are
the ones that it leaves alone between gaps.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Final

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.store import Store

KEYS_AT_ONCE: Final = 100


def repack(store: Store, new_containers: Callable[[], AbstractContextManager[None]]) -> Iterator[int]:
    """Yields the bytes that each step has copied. It keeps no `Keyspace`, so that a snapshot can free the old one.
    `new_containers` hides large containers from the garbage collector."""
    with new_containers():
        ids = store.keys.leases.ids()
    while ids:
        store.keys.leases.repack(ids.pop())
        yield 0
    store.keys.living.shrink()
    store.keys.deleted.shrink()
    begin = b""
    while names := [one.key for one in slices.newest(store.keys, begin, OPEN_END, KEYS_AT_ONCE)]:
        begin = names[-1] + b"\0"
        for name in names:
            record = _repack_newest(store.keys, name)
            yield len(name)
            while record is not None:
                yield len(record.value)
                if record.previous is not None:
                    record.previous = _repacked(store.keys, record.previous, record.key)
                record = record.previous


def _repack_newest(keys: Keyspace, name: bytes) -> Record | None:
    record = keys.living.get(name) or keys.deleted.get(name)
    if record is None:
        return None
    name = _copy(name)
    record = _repacked(keys, record, name)
    (keys.living if record.version else keys.deleted).replace_with_key(record)
    keys.milestones.replace_key(name)
    if record.lease and (lease := keys.leases.get(record.lease)):
        lease.detach(name)
        lease.attach(name)
    return record


def _repacked(keys: Keyspace, record: Record, name: bytes) -> Record:
    """`+ 0` copies a number. Equal revisions share one object, and so do the ids of a lease, as after a write."""
    record.key, record.value = name, _copy(record.value)
    if record.mod_revision >= keys.history.first:
        return record
    modified = record.mod_revision + 0
    created = modified if record.create_revision == modified else record.create_revision + 0
    lease = keys.leases.get(record.lease)
    id = record.lease + 0 if lease is None else lease.id
    return Record(
        name, record.value, created, modified, record.version + 0, id, record.previous, record.sub_revision + 0
    )


def _copy(data: bytes) -> bytes:
    return memoryview(data).tobytes() if data else data
