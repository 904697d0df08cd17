"""A disk that measures the write-ahead log and the snapshots: the duration of each fsync.

These are the most important metrics for operators, because a slow disk makes the whole cluster slow (etcd:
`etcd_disk_wal_fsync_duration_seconds`, `etcd_snap_fsync_duration_seconds`).
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable

from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_files import SUFFIX as SNAPSHOT_SUFFIX
from cluster.storage.wal.segment import SUFFIX as LOG_SUFFIX

Observe = Callable[[float], None]


def _ignore(seconds: float) -> None:
    pass


class MeasuredDisk(RealDisk):
    """`observe` receives the duration of each fsync of a log file in seconds, and `observe_snapshot` of each snapshot.
    `observe_save` receives the time from the creation of a snapshot file until it is complete, and gets its name.
    They are called in the thread that does the work. Without `fsync`, data becomes durable whenever the operating
    system writes it."""

    def __init__(
        self, observe: Observe, observe_snapshot: Observe = _ignore, fsync: bool = True, observe_save: Observe = _ignore
    ) -> None:
        self._fsync = fsync
        self._observe = observe
        self._observe_snapshot = observe_snapshot
        self._observe_save = observe_save
        self._created_at: dict[str, float] = {}
        self._log_handles: set[int] = set()
        self._snapshot_handles: set[int] = set()

    def open(self, path: str) -> int:
        return self._registered(super().open(path), path)

    def create(self, path: str) -> int:
        return self._to_write(super().create(path), path)

    def reuse(self, path: str) -> int:
        handle = super().reuse(path)
        return handle if LOG_SUFFIX in path else self._to_write(handle, path)  # old log files are only shortened

    def _to_write(self, handle: int, path: str) -> int:
        if SNAPSHOT_SUFFIX in os.path.basename(path):
            self._created_at[path] = time.perf_counter()
        return self._registered(handle, path)

    def _registered(self, handle: int, path: str) -> int:
        if LOG_SUFFIX in path:
            self._log_handles.add(handle)
        elif SNAPSHOT_SUFFIX in path:
            self._snapshot_handles.add(handle)
        return handle

    def close(self, handle: int) -> None:
        self._log_handles.discard(handle)
        self._snapshot_handles.discard(handle)
        super().close(handle)

    def rename(self, old: str, new: str) -> None:
        created_at = self._created_at.pop(old, None)
        super().rename(old, new)
        if created_at is not None:
            self._observe_save(time.perf_counter() - created_at)

    def unlink(self, path: str) -> None:
        self._created_at.pop(path, None)
        super().unlink(path)

    def fdatasync(self, handle: int) -> None:
        if not self._fsync:
            return
        begun = time.perf_counter()
        super().fdatasync(handle)
        seconds = time.perf_counter() - begun
        if handle in self._log_handles:
            self._observe(seconds)
        elif handle in self._snapshot_handles:
            self._observe_snapshot(seconds)

    def fsync_dir(self, path: str) -> None:
        if self._fsync:
            super().fsync_dir(path)
