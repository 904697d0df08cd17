"""Opens and writes a log in one step each. The storage needs two."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from cluster.storage.disk import Disk
from cluster.storage.wal.record import Mark
from cluster.storage.wal.repair import Metadata, ReplayedLog, read_log
from cluster.storage.wal.wal import SEGMENT_BYTES, WAL
from raft.messages import Entry, HardState


class ListedLog(NamedTuple):
    """A `ReplayedLog` whose entries, which begin after `base`, are a list."""

    metadata: Metadata
    hard_state: HardState
    base: int
    entries: list[Entry]
    marks: tuple[Mark, ...]


def open_wal(
    disk: Disk, directory: str, *, after: int = 0, segment_bytes: int = SEGMENT_BYTES
) -> tuple[WAL, ListedLog]:
    replayed, tail = read_log(disk, directory, after, memory_bytes=1000)
    return WAL.resume(disk, directory, replayed, tail, segment_bytes=segment_bytes), listed(replayed)


def listed(replayed: ReplayedLog) -> ListedLog:
    saved = replayed.entries
    first, last = saved.first_index, saved.last_index
    entries = list(saved.entries(first, last + 1, 1 << 62)) if first <= last else []
    return ListedLog(replayed.metadata, replayed.hard_state, first - 1, entries, replayed.marks)


def save(
    wal: WAL,
    hard_state: HardState | None,
    entries: Sequence[Entry] = (),
    mark: Mark | None = None,
    *,
    sync: bool = True,
) -> None:
    wal.write(wal.prepare(hard_state, entries, mark), sync=sync)
