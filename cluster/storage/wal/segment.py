"""A segment: one file of the write-ahead log. It contains records, and zeros after them.

The zeros are written and synced before their space is needed. This makes an fsync faster, because only data changes. It
also detects a full disk early, when no write has been acknowledged yet.

The space grows in fixed steps, and always extends beyond the last record. So if the current segment is shorter than
`room_beyond` its last record, its end was lost, and a power cut can't be the reason.
"""

from __future__ import annotations

import contextlib
import re
from functools import cache
from typing import Final, NamedTuple

from cluster.storage.disk import Disk, sync_failure, write_failure, writing
from cluster.storage.failures import DiskFull

ROOM_STEP_BYTES = 1 << 20
SUFFIX: Final = ".wal"
TEMPORARY_SUFFIX: Final = ".tmp"
_NAME: Final = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")


def room_beyond(end: int) -> int:
    """The minimum size of a file that has a record with this end."""
    return (end // ROOM_STEP_BYTES + 1) * ROOM_STEP_BYTES


@cache
def _zeros(size: int) -> bytes:
    """New zeros for each step would cost as much as one more copy of the log."""
    return bytes(size)


class SegmentName(NamedTuple):
    """`index` is that of the first entry after the previous segment, or that of the snapshot with whose mark the
    segment begins. Either way, no earlier segment is needed for the entries after it."""

    sequence: int
    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here

    def __str__(self) -> str:
        return f"{self.sequence:016x}-{self.index:016x}{SUFFIX}"

    @classmethod
    def parse(cls, text: str) -> SegmentName | None:
        match = _NAME.fullmatch(text)
        return cls(int(match[1], 16), int(match[2], 16)) if match else None


def first_needed(segments: list[SegmentName], index: int) -> int:
    """The position of the segment from which on the log has all entries after `index`, and a mark at it."""
    return max([place for place, name in enumerate(segments) if name.index <= index], default=0)


class SegmentFile:
    """An open segment. All bytes before `allocated` are on disk, as records or zeros. Methods raise DiskFull, which
    allows another try, or StorageFailed, which does not."""

    __slots__ = ("_disk", "_was_cut", "allocated", "handle", "path")

    def __init__(self, disk: Disk, path: str, handle: int, allocated: int) -> None:
        self.path = path
        self.allocated = allocated
        self._disk = disk
        self.handle = handle
        self._was_cut = False

    @classmethod
    def create(cls, disk: Disk, path: str) -> SegmentFile:
        with writing(path):
            return cls(disk, path, disk.create(path), 0)

    @classmethod
    def open(cls, disk: Disk, path: str) -> SegmentFile:
        """Opens an existing segment, and syncs it, because the earlier process may have stopped before its fsync. An
        incomplete step of space does not count."""
        with writing(path):
            handle = disk.open(path)
            file = cls(disk, path, handle, disk.size(handle) // ROOM_STEP_BYTES * ROOM_STEP_BYTES)
        file.sync()
        return file

    def check_size(self) -> bool:
        """Returns False if another program has ever shortened the file. Call this before changing its size: that hides
        the loss behind zeros."""
        with contextlib.suppress(OSError):
            self._was_cut = self._was_cut or self._disk.size(self.handle) < self.allocated
        return not self._was_cut

    def extend(self, steps: int = 1) -> None:
        """Adds space. All steps share one fsync, so that a slow disk can catch up with a large backlog."""
        self.check_size()
        end = self.allocated
        try:
            for _ in range(steps):
                with writing(self.path, end):
                    self._disk.pwrite(self.handle, _zeros(ROOM_STEP_BYTES), end)
                end += ROOM_STEP_BYTES
        except DiskFull:
            self._count_space(end)
            raise
        self._count_space(end)

    def _count_space(self, end: int) -> None:
        if end > self.allocated:
            self.sync()
            self.allocated = end

    def reserve(self, end: int) -> None:
        """Adds space until there is enough for a record with this end."""
        missing = room_beyond(end) - self.allocated
        if missing > 0:
            self.extend(missing // ROOM_STEP_BYTES)

    # Called for each save. They don't use `writing()` and `syncing()`, which would take longer than the calls
    # themselves.

    def write(self, data: bytes, offset: int) -> None:
        try:
            self._disk.pwrite(self.handle, data, offset)
        except OSError as error:
            raise write_failure(error, self.path, offset) from error

    def sync(self, offset: int = 0) -> None:
        try:
            self._disk.fdatasync(self.handle)
        except OSError as error:
            raise sync_failure(error, self.path, offset) from error

    def trim(self, end: int) -> None:
        """Frees the space after `end`, because the file is complete. Errors don't matter."""
        with contextlib.suppress(OSError):
            self._disk.truncate(self.handle, end)

    def close(self) -> None:
        self._disk.close(self.handle)
