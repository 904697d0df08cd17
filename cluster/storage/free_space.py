"""Estimates how much a member can still write into its two directories.

`statvfs` may report more than that: it knows nothing of a user's disk quota, or of an NFS server that takes root for
nobody. A member that believes it begins its checkpoint too late. So when a write has failed for lack of space, `probe`
writes a temporary file. What the volume still reports when that fails, too, is subtracted from then on.

For example, a volume reports 900 MiB at the moment of the failure. After 60 MiB of old files are deleted, it reports
960 MiB, and the estimate is 60 MiB.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Callable
from random import Random

from cluster.storage.disk import NO_SPACE_ERRORS, Disk
from cluster.storage.space import Free
from cluster.storage.wal import segment, wal

log = logging.getLogger(__name__)


class FreeSpace:
    """All methods block, and raise OSError. `probe` and `measure` may run in different threads."""

    def __init__(self, disk: Disk, log_directory: str, snapshot_directory: str) -> None:
        self._disk = disk
        self._directories = log_directory, snapshot_directory
        self._unusable = dict.fromkeys(self._directories, 0)

    @property
    def is_corrected(self) -> bool:
        return any(self._unusable.values())

    def measure(self) -> Free:
        return Free(*[max(self._disk.free_bytes(path) - self._unusable[path], 0) for path in self._directories])

    def probe(self, snapshot_bytes: int, is_cancelled: Callable[[], bool]) -> None:
        """Tries whether there is room for a snapshot of this size, and for the log meanwhile."""
        for directory in self._directories:
            reported, before = self._disk.free_bytes(directory), self._unusable[directory]
            # It never fills a volume whose figures are right.
            size = min(snapshot_bytes + 2 * wal.ROOM_AHEAD_BYTES, reported - wal.ROOM_AHEAD_BYTES)
            left = self._left_at_failure(directory, size, is_cancelled) if size > 0 else None
            if left is not None:
                self._unusable[directory] = left if left >= wal.ROOM_AHEAD_BYTES else 0
            elif size > reported - before and not is_cancelled():  # more than the estimate: the limit was raised
                self._unusable[directory] = 0
            if self._unusable[directory] and not before:
                fields = {"directory": directory, "unusable_bytes": left}
                log.warning("the volume reports free space that this member can't use", extra={"fields": fields})

    def _left_at_failure(self, directory: str, size: int, is_cancelled: Callable[[], bool]) -> int | None:
        """Writes a file of this size. If that fails for lack of space, returns the free bytes that the volume reports
        at this moment."""
        disk, path = self._disk, os.path.join(directory, f"probe{segment.TEMPORARY_SUFFIX}")
        piece = Random(0).randbytes(segment.ROOM_STEP_BYTES)  # a file system with compression would not store zeros
        with contextlib.ExitStack() as cleanup:
            try:
                handle = disk.create(path)
                cleanup.callback(disk.unlink, path)
                cleanup.callback(disk.close, handle)
                for offset in range(0, size, len(piece)):
                    if is_cancelled():
                        break
                    disk.pwrite(handle, piece[: size - offset], offset)
                    disk.fdatasync(handle)  # NFS reports the failure only here
            except OSError as error:
                if error.errno not in NO_SPACE_ERRORS:
                    raise
                return disk.free_bytes(directory)
        return None
