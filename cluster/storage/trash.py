"""Deletes files in small steps, because freeing a large one at once would block the disk, and so the log."""

from __future__ import annotations

import contextlib

from cluster.process.logs import get_logger
from cluster.storage.disk import Disk, shrink
from cluster.storage.wal.segment import TEMPORARY_SUFFIX

log = get_logger(__name__)


class Trash:
    """All methods block."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._paths: list[str] = []

    def put(self, path: str) -> None:
        """Gives a file a temporary name, so that the next start deletes it if this one doesn't. Raises OSError."""
        self._disk.rename(path, path + TEMPORARY_SUFFIX)
        self._paths.append(path + TEMPORARY_SUFFIX)

    def empty(self) -> None:
        """Deletes all files at once, for a caller that needs the space now."""
        while self._paths:
            with contextlib.suppress(OSError):
                self._disk.unlink(self._paths.pop())

    def free_space(self) -> bool:
        """Does one step. Returns whether there are more. A file that can't be deleted only takes up space."""
        if not self._paths:
            return False
        try:
            if self._step(self._paths[-1]):
                return True
        except OSError as error:
            log.warning("old log file or snapshot could not be deleted: %s", error)
        self._paths.pop()
        return bool(self._paths)

    def _step(self, path: str) -> bool:
        try:
            return shrink(self._disk, path)
        except OSError:  # on a copy-on-write file system, shortening a file needs space
            self._disk.unlink(path)
            return False
