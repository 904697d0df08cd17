"""Stores the difference between cluster time and this member's wall clock."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final

import msgpack

from cluster.storage.disk import Disk, opened, replace_file
from cluster.storage.syncer import Syncer

_VERSION: Final = 1
_MAX_BYTES: Final = 64
_CLOSE_ENOUGH_NS: Final = 100_000_000


class ClockFile:
    """Stores one number in a file: msgpack `[version, ahead_of_wall_ns]`. If the file can't be read, the number is
    0."""

    def __init__(self, disk: Disk, path: str, syncer: Syncer) -> None:
        self._syncer = syncer
        self._disk = disk
        self._path = path
        self._saved_ns: int | None = None
        self._is_writing = False

    def load(self) -> int:
        try:
            with opened(self._disk, self._path) as handle:
                version, ahead_of_wall_ns = msgpack.unpackb(self._disk.pread(handle, _MAX_BYTES, 0))
            return int(ahead_of_wall_ns) if version == _VERSION else 0
        except (OSError, ValueError, TypeError):
            return 0

    def update(self, ahead_of_wall_ns: int) -> None:
        """Saves the number if it has changed much, because of a new leader or a wall clock that was set. It
        waits for an earlier write: on a slow disk, each tick would otherwise queue two fsyncs ahead of the log."""
        if self._is_writing:
            return
        if self._saved_ns is None or abs(ahead_of_wall_ns - self._saved_ns) > _CLOSE_ENOUGH_NS:
            self.save(ahead_of_wall_ns)

    def save(self, ahead_of_wall_ns: int) -> None:
        """Returns immediately. If the disk is full or broken, the storage reports it."""
        self._is_writing = True
        self._syncer.defer(partial(self._write, ahead_of_wall_ns))

    def _write(self, ahead_of_wall_ns: int) -> None:
        with contextlib.suppress(OSError):
            replace_file(self._disk, self._path, msgpack.packb([_VERSION, ahead_of_wall_ns]))
            self._saved_ns = ahead_of_wall_ns
        self._is_writing = False
