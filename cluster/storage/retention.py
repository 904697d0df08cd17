"""Deletes the snapshots and log files that a newer snapshot has replaced."""

from __future__ import annotations

from typing import Final, NamedTuple

from cluster.process.logs import get_logger
from cluster.storage.snapshot_files import SNAPSHOTS_KEPT, Snapshotter
from cluster.storage.wal.wal import WAL
from raft.messages import Snapshot

log = get_logger(__name__)


class Keep(NamedTuple):
    """The numbers of files that stay. The log files that a start needs always do. With more than one snapshot, a start
    can fall back on the second newest. `extras` are the spare file, damaged files, and entries for slow followers."""

    snapshots: int = SNAPSHOTS_KEPT
    segments: int = 2
    extras: bool = True


WITH_FALLBACK: Final = Keep(2, 1, extras=False)
ONLY_NEWEST: Final = Keep(1, 1, extras=False)


def purge(snapshotter: Snapshotter, wal: WAL, newest: Snapshot, forgotten: int, keep: Keep) -> None:
    """Puts the files into the log's trash. Raft may read all entries after `forgotten`. Blocks."""
    try:
        snapshotter.purge(newest, keep.snapshots, wal.trash, extras=keep.extras)
        known = [name.index for name in snapshotter.names() if name.index <= newest.index]
    except OSError as error:  # too many open files, for example
        log.warning("old snapshots could not be deleted: %s", error)
        return
    if known:
        wal.release(min(*known[: min(max(keep.snapshots, 1), 2)], forgotten), keep.segments)
