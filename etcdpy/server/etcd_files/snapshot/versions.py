"""Turns etcd's buckets of keys and leases into the rows of the v3 store's own snapshot (`v3/store/snapshot.py`).

etcd has all versions of all keys in one bucket, sorted by revision. The versions up to the compacted revision become
the rows "keys" and "compacted". Each later revision becomes a row of "changes". The rows are those that the store would
write, and they are checked here. So a restore can write them without loading a store.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Any, Final

from etcdpy.server.etcd_files.bbolt.pages import DamagedFile
from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.buckets import REVISION_BYTES
from etcdpy.server.etcd_files.snapshot.file import SnapshotFile, decoded, revision_of
from etcdpy.server.snapshot_rows import counted
from etcdpy.server.v3.grpc.wire import LENGTH, VARINT, Reader, Unusual
from etcdpy.server.v3.store.keyspace import KEY_BYTES, VERSION_BYTES
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.snapshot import FORMAT, row_of
from etcdpy.server.v3.store.store import LEASE_BYTES

_ROW_FORMAT: Final = 1
_SECOND: Final = 1_000_000_000
_LONGEST_TTL: Final = 9_000_000_000


def store_revision(file: SnapshotFile) -> int:
    """Raises DamagedFile and OSError."""
    last_key = file.database.last_key(buckets.KEYS)
    return max(1, file.compacted(), revision_of(last_key) if last_key else 0)


def store_rows(file: SnapshotFile) -> Iterator[Any]:
    """Keeps the values of the compacted revision in memory, because it must sort them. Of later revisions, it keeps
    only the keys. Raises DamagedFile and OSError."""
    compacted, revision = file.compacted(), store_revision(file)
    first = max(compacted, 1)
    yield {"format": FORMAT, "version": _ROW_FORMAT, "revision": revision, "compacted": compacted}
    leases = sorted(_leases(file))
    yield "leases"
    yield from leases
    existing, at_compaction, later = _split(_versions(file, {lease[0] for lease in leases}), first)
    living, keys = set(existing), len(existing)
    file.store_bytes = LEASE_BYTES * len(leases)
    yield "keys"
    for key in sorted(existing):
        record = existing.pop(key)
        file.store_bytes += KEY_BYTES + len(key) + VERSION_BYTES + len(record.value)
        yield row_of(record, record.sub_revision if record.mod_revision < first else 0)
    yield "compacted"
    for place, record in enumerate(at_compaction):
        yield row_of(record, record.sub_revision if record.sub_revision > place else 0)
    yield "changes"
    changes = yield from counted(_changes(file, later, living, first, revision))
    yield "end"
    yield len(leases), keys, len(at_compaction), changes


def _leases(file: SnapshotFile) -> Iterator[tuple[int, int, int]]:
    """As in etcd, a lease begins again with its whole TTL, unless a checkpoint has saved the remaining time."""
    for key, value in file.items(buckets.LEASES):
        lease = decoded(buckets.Lease, value, buckets.LEASES, key)
        if key != buckets.NUMBER.pack(lease.id) or not 0 <= lease.ttl <= _LONGEST_TTL:
            raise DamagedFile(f"lease {key[:8].hex()} has the id {lease.id:x} and the TTL {lease.ttl}")
        remaining = lease.remaining_ttl if 0 < lease.remaining_ttl < lease.ttl else lease.ttl
        yield lease.id, lease.ttl, remaining * _SECOND


def _versions(file: SnapshotFile, leases: set[int]) -> Iterator[Record]:
    orphans: set[bytes] | None = None
    for batch in file.batches(buckets.KEYS):
        for place, value in batch:
            revision, found = revision_of(place), _record_of(place, value)
            if not found.key:
                continue  # only marks a revision, for example that of `--bump-revision`
            if len(place) > REVISION_BYTES:
                yield Record(found.key, b"", 0, revision, 0, 0)
                continue
            if not (found.mod_revision == revision > 1 and found.version > 0 and 0 < found.create_revision <= revision):
                raise DamagedFile(f"the key {found.key[:100]!r} has numbers that don't fit its revision {revision}")
            if found.lease and found.lease not in leases:
                if orphans is None:
                    orphans = _orphans(file, leases)
                if place in orphans:
                    found.lease = 0  # etcd logs "failed to attach a lease", and keeps the key for ever
            found.sub_revision = int.from_bytes(place[-4:], "big")
            yield found


def _record_of(place: bytes, data: bytes) -> Record:
    """The KeyValue of an entry in the bucket `key`. Compiled, this is four times as fast as `protobuf`."""
    reader = Reader(data)
    try:
        key = reader.read_bytes(1 << 3 | LENGTH)
        created = reader.read_int64(2 << 3 | VARINT)
        modified = reader.read_int64(3 << 3 | VARINT)
        version = reader.read_int64(4 << 3 | VARINT)
        value = reader.read_bytes(5 << 3 | LENGTH)
        lease = reader.read_int64(6 << 3 | VARINT)
        reader.leave()
    except Unusual:
        one = decoded(buckets.KeyValue, data, buckets.KEYS, place)
        return Record(one.key, one.value, one.create_revision, one.mod_revision, one.version, one.lease)
    return Record(key, value, created, modified, version, lease)


def _orphans(file: SnapshotFile, leases: set[int]) -> set[bytes]:
    """The places of the living versions whose lease is missing. For older versions, that is normal."""
    places: dict[bytes, bytes] = {}
    read_bytes = file.database.read_bytes
    for batch in file.database.batches(buckets.KEYS):
        for place, value in batch:
            found = _record_of(place, value)
            if found.lease and found.lease not in leases and len(place) == REVISION_BYTES:
                places[found.key] = place
            elif found.key in places:
                del places[found.key]
    file.database.read_bytes = read_bytes  # the progress is that of the caller's pass
    return set(places.values())


def _split(versions: Iterator[Record], first: int) -> tuple[dict[bytes, Record], list[Record], Iterator[Record]]:
    """The keys at the revision `first`, the changes of that revision, and the later versions, which are not read yet.
    The file may have older versions that compaction has not removed yet."""
    existing: dict[bytes, Record] = {}
    at_first: list[Record] = []
    for record in versions:
        if record.mod_revision > first:
            return existing, at_first, chain([record], versions)
        if record.version:
            existing[record.key] = record
        else:
            existing.pop(record.key, None)
        if record.mod_revision == first:
            at_first.append(record)
    return existing, at_first, versions


def _changes(
    file: SnapshotFile, versions: Iterator[Record], living: set[bytes], first: int, last: int
) -> Iterator[list[Any]]:
    """`living` has the keys at the revision `first`."""
    revision = first
    row: list[Any] = []
    for record in versions:
        if record.mod_revision != revision:
            if record.mod_revision > last:
                raise DamagedFile(f"revision {record.mod_revision} is beyond the file's last one, {last}")
            if record.mod_revision != revision + 1:
                break
            if row:
                yield row
            revision, row = revision + 1, []
        file.store_bytes += VERSION_BYTES + len(record.value)
        if record.version:
            file.store_bytes += 0 if record.key in living else KEY_BYTES + len(record.key)
            living.add(record.key)
            row.append((record.key, record.value, record.lease))
        elif record.key in living:
            living.remove(record.key)
            row.append((record.key,))
        else:
            raise DamagedFile(f"the history deletes the key {record.key[:100]!r}, which doesn't exist then")
    if revision < last:
        raise DamagedFile(f"revision {revision + 1} is missing, although it is not compacted")
    if row:
        yield row
