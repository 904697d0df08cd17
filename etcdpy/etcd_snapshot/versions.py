"""Turns etcd's buckets of keys and leases into the rows of the v3 store's own snapshot (`v3/store/snapshot.py`).

etcd has all versions of all keys in one bucket, sorted by revision. The versions up to the compacted revision become
the rows "keys" and "compacted". Each later revision becomes a row of "changes".
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, Final, TypeAlias

from etcdpy.bbolt.pages import DamagedFile
from etcdpy.etcd_snapshot import buckets
from etcdpy.etcd_snapshot.buckets import REVISION, KeyValue
from etcdpy.etcd_snapshot.file import SnapshotFile, decoded, revision_of
from etcdpy.snapshot_rows import counted
from etcdpy.v3.store.snapshot import FORMAT

Row: TypeAlias = tuple[bytes, bytes, int, int, int, int]
"""Key, value, create_revision, mod_revision, version, lease. The version of a tombstone is 0."""

_ROW_FORMAT: Final = 1
_SECOND: Final = 1_000_000_000
_LONGEST_TTL: Final = 9_000_000_000
_REVISION_OF: Final = itemgetter(3)


def store_rows(file: SnapshotFile) -> Iterator[Any]:
    """Raises DamagedFile and OSError."""
    compacted = file.compacted()
    first = max(compacted, 1)
    last_key = file.database.last_key(buckets.KEYS)
    revision = max(first, revision_of(last_key) if last_key else 0)
    yield {"format": FORMAT, "version": _ROW_FORMAT, "revision": revision, "compacted": compacted}
    yield "leases"
    leases = yield from counted(_leases(file))
    existing, at_compaction, later = _split(_versions(file), first)
    yield "keys"
    keys = yield from counted(existing.pop(key) for key in sorted(existing))
    yield "compacted"
    yield from at_compaction
    yield "changes"
    changes = yield from counted(_changes(later, first, revision))
    yield "end"
    yield leases, keys, len(at_compaction), changes


def _leases(file: SnapshotFile) -> Iterator[tuple[int, int, int]]:
    """As in etcd, a lease begins again with its whole TTL, unless a checkpoint has saved the remaining time."""
    for key, value in file.items(buckets.LEASES):
        lease = decoded(buckets.Lease, value, buckets.LEASES, key)
        if key != buckets.NUMBER.pack(lease.id) or not 0 <= lease.ttl <= _LONGEST_TTL:
            raise DamagedFile(f"lease {key[:8].hex()} has the id {lease.id:x} and the TTL {lease.ttl}")
        remaining = lease.remaining_ttl if 0 < lease.remaining_ttl < lease.ttl else lease.ttl
        yield lease.id, lease.ttl, remaining * _SECOND


def _versions(file: SnapshotFile) -> Iterator[Row]:
    for place, value in file.items(buckets.KEYS):
        revision, found = revision_of(place), decoded(KeyValue, value, buckets.KEYS, place)
        key = found.key
        if not key:
            continue  # only marks a revision, for example that of `--bump-revision`
        if len(place) > REVISION.size:
            yield key, b"", 0, revision, 0, 0
        elif found.mod_revision == revision > 1 and found.version > 0 and 0 < found.create_revision <= revision:
            yield key, found.value, found.create_revision, revision, found.version, found.lease
        else:
            raise DamagedFile(f"the key {key[:100]!r} has numbers that don't fit its revision {revision}")


def _split(versions: Iterator[Row], first: int) -> tuple[dict[bytes, Row], list[Row], Iterable[Row]]:
    """The keys at the revision `first`, the changes of that revision, and the later versions, which are not read yet.
    The file may have older versions that compaction has not removed yet."""
    existing: dict[bytes, Row] = {}
    at_first: list[Row] = []
    for row in versions:
        key, _, _, revision, version, _ = row
        if revision > first:
            return existing, at_first, chain([row], versions)
        if version:
            existing[key] = row
        else:
            existing.pop(key, None)
        if revision == first:
            at_first.append(row)
    return existing, at_first, ()


def _changes(versions: Iterable[Row], first: int, last: int) -> Iterator[list[Any]]:
    expected = first + 1
    for revision, rows in groupby(versions, _REVISION_OF):
        if revision != expected:
            break
        yield [(key, value, lease) if version else (key,) for key, value, _, _, version, lease in rows]
        expected += 1
    if expected <= last:
        raise DamagedFile(f"revision {expected} is missing, although it is not compacted")
