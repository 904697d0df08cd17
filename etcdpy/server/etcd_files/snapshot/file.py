"""Opens a snapshot file of etcd: checks its SHA-256, and gives the entries of its buckets."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterator
from itertools import chain
from typing import IO, Any, Final, TypeAlias

from google.protobuf.message import DecodeError

from etcdpy.server.etcd_files.bbolt.pages import DamagedFile
from etcdpy.server.etcd_files.bbolt.reader import Database
from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.buckets import NUMBER, REVISION_BYTES, SEPARATOR, TOMBSTONE

Progress: TypeAlias = Callable[[str, int, int], object]
"""Gets the name of a step, and how many of its bytes are done, of how many (0: unknown)."""

HASH_BYTES: Final = 32
_SECTOR_BYTES: Final = 512
_STEP_BYTES: Final = 1 << 20
_SEPARATOR: Final = SEPARATOR[0]
_TOMBSTONE: Final = TOMBSTONE[0]
_unpack_number: Final[Any] = NUMBER.unpack_from


class SnapshotFile:
    """The constructor and all methods raise DamagedFile and OSError."""

    def __init__(self, file: IO[bytes], progress: Progress) -> None:
        self._file = file
        self._progress = progress
        self.store_bytes = 0
        """After `versions.store_rows`: about the size that our v3 store counts for this data."""
        self.database = Database(file)
        if not {buckets.KEYS, buckets.META} <= set(self.database.buckets):
            raise DamagedFile("this bbolt file is not from etcd: it lacks the bucket 'key' or 'meta'")
        self._size = file.seek(0, os.SEEK_END)

    @property
    def has_hash(self) -> bool:
        """A copy of a member's `member/snap/db` has none. Pages are whole sectors, so the size tells."""
        return self._size % _SECTOR_BYTES != 0

    @property
    def has_old_v2(self) -> bool:
        """Whether etcd has served a file of ours, and saved this one. Only etcd writes members."""
        return buckets.V2 in self.database.buckets and any(self.items(buckets.MEMBERS))

    def verify_hash(self) -> None:
        if not self.has_hash:
            raise DamagedFile(
                "the SHA-256 at the end of the file is missing. For a copy of member/snap/db, use --skip-hash-check"
                " with `snapshot restore`"
            )
        if (rest := self._size % _SECTOR_BYTES) != HASH_BYTES:
            raise DamagedFile(
                f"the file is truncated, or has extra bytes: {rest} follow its pages, expected {HASH_BYTES}"
            )
        checksum, total = hashlib.sha256(), self._size - HASH_BYTES
        self._file.seek(0)
        for done in range(0, total, _STEP_BYTES):
            self._progress("Checking", done, total)
            checksum.update(self._file.read(min(_STEP_BYTES, total - done)))
        stated = self._file.read()
        if stated != checksum.digest():
            raise DamagedFile(f"checksum mismatch: the SHA-256 is {checksum.hexdigest()}, expected {stated.hex()}")

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Like `Database.items`, and reports the progress."""
        return chain.from_iterable(self.batches(bucket))

    def batches(self, bucket: bytes) -> Iterator[list[tuple[bytes, bytes]]]:
        """Like `Database.batches`, and reports the progress."""
        database = self.database
        report_at = database.read_bytes + _STEP_BYTES
        for batch in database.batches(bucket):
            if database.read_bytes >= report_at:
                report_at = database.read_bytes + _STEP_BYTES
                self._progress("Reading", min(database.read_bytes, database.size), database.size)
            yield batch

    def compacted(self) -> int:
        """The compacted revision, or -1. etcd completes a scheduled compaction at its start, so that counts too."""
        names = (buckets.SCHEDULED_COMPACTION, buckets.FINISHED_COMPACTION)
        return max((revision_of(value) for name, value in self.items(buckets.META) if name in names), default=-1)


def revision_of(data: bytes) -> int:
    """Raises DamagedFile."""
    size = len(data)
    is_whole = size == REVISION_BYTES or (size == REVISION_BYTES + 1 and data[-1] == _TOMBSTONE)
    if is_whole and data[8] == _SEPARATOR and data[0] < 0x80:
        revision: int = _unpack_number(data)[0]
        return revision
    raise DamagedFile(f"{data[:20].hex()} is not a revision")


def decoded(message_class: Any, data: bytes, bucket: bytes, key: bytes) -> Any:
    """Raises DamagedFile."""
    try:
        return message_class.FromString(data)
    except DecodeError:
        raise DamagedFile(f"entry {key[:40].hex()} of the bucket {bucket.decode()!r} is not valid protobuf") from None
