"""Opens and writes a log in one step each. The storage needs two."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.storage.disk import Disk
from cluster.storage.wal.record import Mark
from cluster.storage.wal.repair import ReplayedLog, read_log
from cluster.storage.wal.wal import SEGMENT_BYTES, WAL
from raft.messages import Entry, HardState


def open_wal(
    disk: Disk, directory: str, *, after: int = 0, segment_bytes: int = SEGMENT_BYTES
) -> tuple[WAL, ReplayedLog]:
    replayed, tail = read_log(disk, directory, after)
    return WAL.resume(disk, directory, replayed, tail, segment_bytes=segment_bytes), replayed


def save(
    wal: WAL,
    hard_state: HardState | None,
    entries: Sequence[Entry] = (),
    mark: Mark | None = None,
    *,
    sync: bool = True,
) -> None:
    wal.write(wal.prepare(hard_state, entries, mark), sync=sync)
