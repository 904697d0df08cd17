"""Measures the size of the log and of the snapshots, and the free space of their disk."""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import Final

CHECK_SECONDS: Final = 10.0


class DiskUsage:
    """`watch` measures regularly, in a thread: a broken disk may block it, but not `/metrics`."""

    def __init__(self, log_directory: str, snapshot_directory: str) -> None:
        self.log_bytes = 0
        self.snapshot_bytes = 0
        self.free_bytes = 0
        """On the disk of the log."""
        self._log_directory = log_directory
        self._snapshot_directory = snapshot_directory

    async def watch(self) -> None:
        while True:
            await asyncio.to_thread(self.measure)
            await asyncio.sleep(CHECK_SECONDS)

    def measure(self) -> None:
        with contextlib.suppress(OSError):  # then the last numbers stay
            self.log_bytes = _size(self._log_directory)
            self.snapshot_bytes = _size(self._snapshot_directory)
            free = os.statvfs(self._log_directory)
            self.free_bytes = free.f_bavail * free.f_frsize


def _size(directory: str) -> int:
    """The size of all files in a directory."""
    total = 0
    with os.scandir(directory) as entries:
        for entry in entries:
            with contextlib.suppress(FileNotFoundError):  # deleted in the meantime
                total += entry.stat(follow_symlinks=False).st_size if entry.is_file() else 0
    return total
