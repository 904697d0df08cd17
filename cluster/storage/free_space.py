"""Estimates how much a member can still write into its two directories.

`statvfs` may report more than that: it knows nothing of a user's disk quota, or of an NFS server that takes root for
nobody. A member that believes it begins its checkpoint too late. So when a write has failed for lack of space, `probe`
writes a temporary file. If that fails, too, the size of the member's files at this moment is their limit from then on.
The volume's figures play no part in it, because they change with the files of other users, or not at all.

For example, the files have 100 MiB at the moment of the failure, and the volume reports 900 MiB. After 60 MiB of old
files are deleted, the estimate is 60 MiB.

A young member has no old files, so its log could take all space before it learns of the limit. The reserve prevents
that: it is a file of random bytes, which is deleted at the first failure. Its name is temporary, so older releases
delete it at a start, too.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator
from random import Random
from typing import Final

from cluster.process.logs import get_logger
from cluster.storage.disk import NO_SPACE_ERRORS, UNLIMITED_BYTES, Disk
from cluster.storage.space import Free
from cluster.storage.wal import segment, wal

log = get_logger(__name__)

SPARE_ROOMS: Final = 32
"""A limit is forgotten only if there is this many times the log's prepared space to spare, which is 128 MiB. With less,
the log could use it up before the next regular snapshot, and there would be no old files to delete."""

RESERVE: Final = f"reserve{segment.TEMPORARY_SUFFIX}"

_COMPRESSED_BYTES: Final = 128 << 10  # ZFS and btrfs compress in units of this size


class FreeSpace:
    """All methods block, and raise OSError unless they say otherwise. `probe` may run in another thread than the
    others. `reserved_bytes` is the size of the reserve, which does not count as free."""

    def __init__(self, disk: Disk, log_directory: str, snapshot_directory: str) -> None:
        self._disk = disk
        self._directories = log_directory, snapshot_directory
        self._limits = dict.fromkeys(self._directories, UNLIMITED_BYTES)
        self._reserve_path = os.path.join(log_directory, RESERVE)
        self.reserved_bytes = 0

    @property
    def is_corrected(self) -> bool:
        return min(self._limits.values()) < UNLIMITED_BYTES

    def measure(self) -> Free:
        return Free(*map(self._free_bytes, self._directories))

    def _free_bytes(self, directory: str) -> int:
        reported, limit = self._disk.free_bytes(directory), self._limits[directory]
        return reported if limit == UNLIMITED_BYTES else min(reported, max(limit - self._used_bytes(directory), 0))

    def _used_bytes(self, directory: str) -> int:
        """By the member's files on the volume of this directory."""
        disk = self._disk
        paths = [os.path.join(one, name) for one in self._on_volume_of(directory) for name in disk.listdir(one)]
        return sum(found.size for found in map(disk.status, paths) if found is not None)

    def _on_volume_of(self, directory: str) -> list[str]:
        devices = {found.device for found in map(self._disk.status, self._directories) if found is not None}
        return [directory] if len(devices) > 1 else [*set(self._directories)]

    def extend_reserve(self) -> None:
        """Adds one step."""
        disk, piece = self._disk, _incompressible_step()
        handle = disk.open(self._reserve_path) if self.reserved_bytes else disk.create(self._reserve_path)
        self.reserved_bytes += len(piece)  # also after a failure, there is a file to delete
        try:
            disk.pwrite(handle, piece, self.reserved_bytes - len(piece))
            disk.fdatasync(handle)
        finally:
            disk.close(handle)

    def release_reserve(self, *, after_failure: bool = False) -> None:
        """`after_failure` says that a write has just failed for lack of space. The limit is noted first, because the
        log would otherwise take the reserve's space, too. Raises nothing."""
        if not self.reserved_bytes:
            return
        directory = self._directories[0]
        if after_failure:
            with contextlib.suppress(OSError):
                used, reported = self._used_bytes(directory), self._disk.free_bytes(directory)
                if reported >= wal.ROOM_AHEAD_BYTES:
                    self._set_limit(directory, used, reported)
        with contextlib.suppress(OSError):
            self._disk.unlink(self._reserve_path)
        self.reserved_bytes = 0

    def _set_limit(self, directory: str, used: int, reported: int) -> None:
        if not self.is_corrected:
            fields = {"directory": directory, "unusable_bytes": reported}
            log.warning("the volume reports free space that this member can't use", extra={"fields": fields})
        self._limits.update(dict.fromkeys(self._on_volume_of(directory), used))

    def probe(self, snapshot_bytes: int, is_cancelled: Callable[[], bool]) -> None:
        """Tries whether there is room for a snapshot of this size, and for the log meanwhile."""
        for directory in self._directories:
            has_snapshots = self._directories[1] in self._on_volume_of(directory)
            needed = 2 * wal.ROOM_AHEAD_BYTES + (snapshot_bytes if has_snapshots else 0)
            if self._limits[directory] < UNLIMITED_BYTES:
                needed += SPARE_ROOMS * wal.ROOM_AHEAD_BYTES
            # It never fills a volume whose figures are right.
            size = min(needed, self._disk.free_bytes(directory) - wal.ROOM_AHEAD_BYTES)
            if size <= 0:
                continue
            with self._temporary_file(directory, size, is_cancelled) as has_failed:
                used, reported = self._used_bytes(directory), self._disk.free_bytes(directory)
            if has_failed and reported >= wal.ROOM_AHEAD_BYTES:
                self._set_limit(directory, used, reported)
            elif used > self._limits[directory]:  # the limit was raised
                self._limits[directory] = UNLIMITED_BYTES

    @contextlib.contextmanager
    def _temporary_file(self, directory: str, size: int, is_cancelled: Callable[[], bool]) -> Iterator[bool]:
        """Writes a file of this size, which exists during the block. Yields whether it has run out of space."""
        disk, path = self._disk, os.path.join(directory, f"probe{segment.TEMPORARY_SUFFIX}")
        piece = _incompressible_step()
        has_failed = False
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
                has_failed = True
            yield has_failed


def _incompressible_step() -> bytes:
    """A file system with compression would not store zeros."""
    unit = min(_COMPRESSED_BYTES, segment.ROOM_STEP_BYTES)
    return Random(0).randbytes(unit) * (segment.ROOM_STEP_BYTES // unit)
