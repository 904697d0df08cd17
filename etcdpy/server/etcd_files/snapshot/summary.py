"""The numbers of `snapshot status` for a snapshot file of etcd."""

from __future__ import annotations

from itertools import chain, islice
from typing import NamedTuple

from google_crc32c import extend

from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.buckets import REVISION_BYTES, KeyValue
from etcdpy.server.etcd_files.snapshot.file import SnapshotFile, decoded, revision_of
from etcdpy.server.v2.store import snapshot


class Summary(NamedTuple):
    """`hash` and `bytes` are those that etcdutl prints. `keys` counts the existing keys of both APIs."""

    hash: int
    revision: int
    keys: int
    bytes: int


def summarize(file: SnapshotFile) -> Summary:
    """Reads all buckets, and keeps only the names of the v3 keys in memory. Raises ValueError and OSError."""
    checksum = revision = 0
    keys: set[bytes] = set()
    for bucket in file.database.buckets:
        checksum = extend(checksum, bucket)
        for batch in file.batches(bucket):
            checksum = extend(checksum, b"".join(chain.from_iterable(batch)))
            for place, value in batch if bucket == buckets.KEYS else ():
                revision, name = revision_of(place), decoded(KeyValue, value, bucket, place).key
                if len(place) > REVISION_BYTES:
                    keys.discard(name)
                elif name:
                    keys.add(name)
    return Summary(checksum, max(revision, file.compacted()), len(keys) + _v2_keys(file), file.database.size)


def _v2_keys(file: SnapshotFile) -> int:
    if buckets.V2 not in file.database.buckets:
        return 0
    return snapshot.summarize(piece for _, piece in islice(file.items(buckets.V2), 1, None)).keys
