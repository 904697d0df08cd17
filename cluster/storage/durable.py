"""The durable state of a member: its hard state, log and snapshots on disk.

Raft reads it as a `raft.storage.Storage`, and the main loop saves with it as a `cluster.ready.StoragePort`. This module
decides the order in which data becomes durable:

- Each save is one record of the log. So term, vote, commit index and entries reach the disk together or not at all.
- A snapshot counts when both its complete file and its mark in the log are on disk. Either alone is ignored.
- An installed snapshot replaces the log, so its file comes first. Its mark is in the same record as its hard state.
- This member's own snapshot gets its mark first. So it can free space also if the log has none left by then.
- Old data is deleted only when the snapshot that replaces it counts.
- Saved data is visible in memory only when it is on disk.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.errors import without_frames
from cluster.process.logs import get_logger
from cluster.storage.clock_file import ClockFile
from cluster.storage.directory_file import (
    Directory,
    DirectoryFile,
    FirstStateHash,
    Origin,
    directory_path,
    read_directory,
    write_directory,
)
from cluster.storage.disk import Disk
from cluster.storage.etcd_programs import keep_etcd_out, refuse_etcds_log
from cluster.storage.failures import DataCorrupt, DiskFull
from cluster.storage.inspection import Inspection
from cluster.storage.retention import Keep, Retention
from cluster.storage.room import PASSING_ERRORS, LogRoom
from cluster.storage.snapshot_files import SNAPSHOTS_KEPT, SnapshotName, Snapshotter
from cluster.storage.snapshot_format import CorruptSnapshot, SnapshotReader, encoded
from cluster.storage.space import Free
from cluster.storage.sync_latency import SyncLatency
from cluster.storage.syncer import Syncer, Write
from cluster.storage.wal.entries import MEMORY_BYTES, SavedEntries
from cluster.storage.wal.record import CorruptLog, Mark
from cluster.storage.wal.repair import Metadata, ReplayedLog, Tail, read_log
from cluster.storage.wal.wal import SEGMENT_BYTES, WAL, Append, Batch
from raft.errors import Compacted, StorageError
from raft.messages import ConfState, Entry, HardState, Snapshot

log = get_logger(__name__)

_HALF_LOST: Final = "Check --data-dir and --wal-dir"

DISK_FULL_PAUSE_SECONDS: Final = 0.5

_ALL: Final = 1 << 60

SMALL_SNAPSHOT_BYTES: Final = 8 << 20
"""A snapshot up to this size costs less than any log."""

LAST_FIRST_INDEX: Final = 1
"""A snapshot up to this index is the initial state of a member. It needs no mark in the log."""


def cheaper_log_bytes(snapshot_bytes: int) -> int:
    """A log up to this size costs less than the snapshot: to write, to send, and to read at a start."""
    return max(snapshot_bytes - SMALL_SNAPSHOT_BYTES, 0) * 2 // 3


class StorageConfig(NamedTuple):
    """`catch_up_…` limits the entries from before the newest snapshot that slow followers still get. Followers that
    need older entries get the snapshot, unless that costs more. `memory_bytes` limits the entries in memory."""

    segment_bytes: int = SEGMENT_BYTES
    segments_kept: int = Keep().segments
    snapshots_kept: int = SNAPSHOTS_KEPT
    catch_up_entries: int = 5_000
    catch_up_bytes: int = 64 << 20
    memory_bytes: int = MEMORY_BYTES


class DurableStorage:
    """The open storage of one member, from `open_storage`.

    Only one task or thread may use it, and a save must end before the next one begins. After a StorageFailed, every
    save raises StorageFailed.

    `damage` describes a file that could not be read, until a checkpoint has replaced it. The user sets `applied_index`:
    its state has the entries up to it, so they are not lost with their file.
    """

    def __init__(
        self,
        wal: WAL,
        snapshotter: Snapshotter,
        syncer: Syncer,
        entries: SavedEntries,
        hard_state: HardState,
        newest: Snapshot,
        pause: Callable[[], Awaitable[object]],
        config: StorageConfig,
        inspection: Inspection,
    ) -> None:
        """While the disk is full, `pause` is awaited before each new attempt to save."""
        self._wal = wal
        self._snapshotter = snapshotter
        self._syncer = syncer
        self._append: Callable[[Append, Write], Awaitable[None]] | None = getattr(syncer, "append", None)
        self._entries = entries
        self._hard_state = hard_state
        self._take_newest(newest)
        self._pause = pause
        self._config = config
        self._inspection = inspection
        self._looking = False
        self.free_space = inspection.free_space
        self.latency = SyncLatency()
        self._room = LogRoom(wal, syncer, inspection, self.latency)
        self.prepare_room, self.want_reserve = self._room.prepare, self._room.want_reserve
        self._retention = Retention(wal, snapshotter, syncer, entries, config.catch_up_entries, config.catch_up_bytes)
        self.before_forgetting, self.first_within = self._retention.before_forgetting, entries.first_within
        self.keep = Keep(config.snapshots_kept, config.segments_kept)
        self.damage: str | None = None
        self.applied_index = 0
        self.appended_bytes = 0  # to the log, since the start

    # Reading

    @property
    def first_index(self) -> int:
        return self._entries.first_index

    @property
    def last_index(self) -> int:
        return self._entries.last_index

    def initial_state(self) -> tuple[HardState, ConfState]:
        return self._hard_state, self.last_snapshot.conf_state

    def term(self, index: int) -> int:
        return self._entries.term(index)

    def entries(self, lo: int, hi: int, max_bytes: int) -> Sequence[Entry]:
        """Also raises CorruptLog, for an entry that is not applied."""
        try:
            return self._entries.entries(lo, hi, max_bytes)
        except CorruptLog as damage:
            if lo > self.applied_index:
                raise
            self.report(damage)
            raise Compacted(str(damage)) from damage

    def snapshot(self) -> Snapshot | None:
        return self.last_snapshot if self.last_snapshot.index and self.damage is None else None

    # Saving

    @property
    def has_room(self) -> bool:
        return self._room.is_available

    @property
    def blocked_by(self) -> DiskFull | None:
        return self._room.blocked_by

    def save(
        self, hard_state: HardState | None, entries: Sequence[Entry], snapshot: Snapshot | None, *, must_sync: bool
    ) -> Awaitable[None]:
        """Starts to save all three. The awaitable ends when they are on disk. If the disk is full, it waits for free
        space. A `snapshot` is one from another member (`Snapshotter.begin`), and replaces the log.

        Without `must_sync`, a hard state alone is written without fsync. The calling thread never writes.

        Raises StorageFailed, RecordTooLarge and StorageError, either immediately or when awaited.
        """
        if hard_state is None and not entries and snapshot is None:
            return _Saving(_nothing)
        self._check_follows(entries, snapshot)
        mark = None if snapshot is None else Mark(snapshot.index, snapshot.term, installed=True)
        batch = self._wal.prepare(hard_state, entries, mark)
        if snapshot is not None or not self._wal.fits(batch):
            writing = self._syncer.run(partial(self._write, batch, snapshot))
            return _Saving(partial(self._finish, writing, None, hard_state, batch, snapshot))
        append = Append(self._wal, batch, must_sync or bool(entries))
        writing = self._syncer.run(append.sync) if self._append is None else self._append(append, append.write)
        return _Saving(partial(self._finish, writing, append.write, hard_state, batch, None))

    def _check_follows(self, entries: Sequence[Entry], installed: Snapshot | None) -> None:
        """Raises StorageError for data that doesn't follow the log, because it could not be read again."""
        first, last = self.first_index, self.last_index
        if installed is not None:
            if installed.index <= self.last_snapshot.index:
                raise StorageError(f"snapshot {installed.index} is not newer than {self.last_snapshot.index}")
            first, last = installed.index + 1, installed.index
        if entries and not first <= entries[0].index <= last + 1:
            raise StorageError(f"entry {entries[0].index} does not follow {first}..{last}")

    def _write(self, batch: Batch, installed: Snapshot | None) -> None:
        """Runs in the worker thread. The snapshot's file comes first, because the record refers to it."""
        self._inspection.ensure_log_directory()
        if installed is not None:
            self._snapshotter.accept(installed)
        self._wal.write(batch)

    async def _finish(
        self,
        writing: Awaitable[None],
        write: Write | None,
        hard_state: HardState | None,
        batch: Batch,
        installed: Snapshot | None,
    ) -> None:
        while True:
            try:
                await writing
                break
            except DiskFull as full:
                log.error("disk full, waiting for space: %s", full)
                self._room.blocked_by = without_frames(full)
            await self._pause()
            writing = self._syncer.run(partial(self._write, batch, installed))
        self._room.blocked_by = None
        if write is not None and write.must_sync:
            self.latency.add(write.seconds, len(write.data))
        self._hard_state = hard_state or self._hard_state
        if installed is not None:
            self._entries.clear(installed.index, installed.term)
        self._add(batch)
        if installed is not None:
            self.adopt(installed)
            self.drop(self.keep)

    def _add(self, batch: Batch) -> None:
        self.appended_bytes += len(batch.data)
        for entries, segment, offset, size in batch.records:
            self._entries.add(entries, segment, offset, size)
        if self._wal.needs_room:
            self._room.prepare()

    # Snapshots of this member

    def _take_newest(self, snapshot: Snapshot) -> None:
        self.last_snapshot: Snapshot = snapshot
        """The newest snapshot with a mark in the log. Index 0 means the initial state."""
        self.snapshot_bytes = size = self._snapshotter.size(SnapshotName.of(snapshot))
        self.cheaper_log_bytes = cheaper_log_bytes(size)

    async def mark(self, snapshot: Snapshot, *, restart: bool = False) -> bool:
        """Writes the mark of a snapshot of applied entries. It counts as a save. With `restart`, or if that soon frees
        much space, the log begins again in a new file. Returns whether it did. Raises DiskFull instead of waiting,
        and StorageFailed and CorruptLog."""
        if snapshot.index < max(self.last_snapshot.index, 1):
            return False
        mark, part = Mark(snapshot.index, snapshot.term, installed=False), self._config.segment_bytes // 8
        if restart or self._entries.bytes_after(snapshot.index) <= part < self._wal.offset:
            try:
                rest = self._entries_after(snapshot.index)
                await self._write_once(self._wal.prepare(self._hard_state, rest, mark, restart=True))
                return True
            except DiskFull:
                pass  # the current file has prepared space
            except CorruptLog as damage:
                if self.applied_index <= snapshot.index:
                    raise
                self.report(damage)
        await self._write_once(self._wal.prepare(None, (), mark))
        return False

    def _entries_after(self, index: int) -> Sequence[Entry]:
        return self._entries.entries(index + 1, self.last_index + 1, _ALL) if index < self.last_index else ()

    async def _write_once(self, batch: Batch) -> None:
        await self._syncer.run(partial(self._write, batch, None))
        self._add(batch)

    def adopt(self, snapshot: Snapshot) -> None:
        """Call this when the file of a marked snapshot is complete. A newer one may have been installed since."""
        if snapshot.index >= self.last_snapshot.index:
            self._take_newest(snapshot)

    # Old files

    @property
    def log_bytes(self) -> int:
        """The size of the log that a checkpoint would replace."""
        return max(self._entries.bytes_after(self.last_snapshot.index), self._wal.offset)

    async def make_way(self) -> None:
        """Call this before a snapshot is written. If it is large, it takes the place of the oldest one."""
        if self.snapshot_bytes > SMALL_SNAPSHOT_BYTES and self.damage is None and self.missing is None:
            self.drop(self.keep._replace(snapshots=self.keep.snapshots - 1), self.last_index)
            await self.look()

    def drop(self, keep: Keep, followers_at: int = 0) -> None:
        self._retention.drop(keep, self.last_snapshot, followers_at or self.last_snapshot.index, self.cheaper_log_bytes)

    async def drop_now(self, keep: Keep) -> None:
        """Returns when the space is free."""
        self.drop(keep)
        self._syncer.defer(self._wal.trash.empty)
        self._syncer.defer(self._room.release_reserve)
        self._room.prepare()
        await self.look()

    # The state of the files

    @property
    def free(self) -> Free:
        return self._inspection.free

    @property
    def missing(self) -> str | None:
        """The path of a needed file that was gone at the last look."""
        return self._inspection.missing

    def look(self) -> Awaitable[None]:
        return self._syncer.run(partial(self._look, self.last_snapshot, self.snapshot_bytes))

    def look_soon(self) -> None:
        if not self._looking:
            self._looking = True
            self._syncer.defer(partial(self._look, self.last_snapshot, self.snapshot_bytes))

    def _look(self, newest: Snapshot, size: int) -> None:
        self._looking = False
        self._inspection.look(newest, size)

    async def recreate(self) -> None:
        """Makes a deleted directory ready for a checkpoint. Raises OSError and StorageFailed."""
        await self.look()
        await self._syncer.run(self._inspection.recreate)
        self.raise_failure()

    def report(self, damage: DataCorrupt) -> None:
        cause = damage.__cause__
        if not (isinstance(cause, OSError) and cause.errno in PASSING_ERRORS):
            self.damage = self.damage or str(damage)

    def forget_damage(self) -> None:
        """Call this when a checkpoint has replaced all earlier files."""
        self.damage = None

    def raise_failure(self) -> None:
        """Raises the StorageFailed that the next save would meet."""
        if self._wal.failed is not None:
            raise self._wal.failed

    def close(self) -> None:
        """Waits for unfinished work, and closes the files."""
        self._room.want_reserve(0)
        self._syncer.close()
        if self._wal.failed is None:  # otherwise, the directory may be another member's by now
            self._room.release_reserve()
        self._wal.close()


class _Saving(Awaitable[None]):
    """Creates its coroutine only when it is awaited, because a member that fails abandons its save."""

    def __init__(self, finish: Callable[[], Awaitable[None]]) -> None:
        self._finish = finish

    def __await__(self) -> Generator[Any, None, None]:
        return self._finish().__await__()


async def _nothing() -> None:
    pass


# Creating and opening


class OpenedStorage(NamedTuple):
    """`snapshot` is the newest one, from which the state is restored. `snapshots` has the files of all
    snapshots. Without `directory_file`, a member can't detect that it has lost data."""

    storage: DurableStorage
    metadata: Metadata
    snapshot: SnapshotReader
    snapshots: Snapshotter
    clock_file: ClockFile
    directory_file: DirectoryFile | None = None


def storage_exists(disk: Disk, wal_dir: str) -> bool:
    """Whether there are files of a member."""
    return WAL.exists(disk, wal_dir)


def has_member_files(disk: Disk, snap_dir: str, origin: Origin = Origin.OTHER) -> bool:
    """Whether the files beside the log are more than the remains of an interrupted `create_storage`."""
    before = read_directory(disk, directory_path(snap_dir))
    has_data = before.id != 0 or (before.origin == Origin.RESTORED and origin != Origin.RESTORED)
    return has_data or any(name.index > LAST_FIRST_INDEX for name in Snapshotter(disk, snap_dir).names())


def create_storage(
    disk: Disk,
    wal_dir: str,
    snap_dir: str,
    metadata: Metadata,
    first: Snapshot,
    header: bytes,
    pieces: Iterable[bytes],
    origin: Origin = Origin.OTHER,
) -> None:
    """Creates the files of a new member: a snapshot of its initial state at index 0 or 1, and an empty log.

    The log comes last, so after a crash in between there is no member. Raises OSError, DiskFull and StorageFailed, and
    CorruptLog if there are snapshots of a member without its log.
    """
    if first.index > LAST_FIRST_INDEX:
        raise ValueError(f"a member cannot begin at index {first.index}")
    snapshotter = Snapshotter(disk, snap_dir)
    snapshotter.clean()
    if has_member_files(disk, snap_dir, origin):
        raise CorruptLog(wal_dir, 0, f"the log is missing, but there are snapshots of a member. {_HALF_LOST}")
    hashed = FirstStateHash()
    pieces = map(hashed.add, pieces)
    snapshotter.create(first).write(encoded(first, header, pieces), SEGMENT_BYTES)  # no log waits for these fsyncs
    first_state = hashed.value if origin == Origin.RESTORED else 0
    write_directory(disk, directory_path(snap_dir), Directory(origin, first_state=first_state))
    WAL.create(disk, wal_dir, metadata, next_index=first.index + 1).close()


def open_storage(
    disk: Disk,
    wal_dir: str,
    snap_dir: str,
    syncer: Syncer,
    pause: Callable[[], Awaitable[object]] = partial(asyncio.sleep, DISK_FULL_PAUSE_SECONDS),  # noqa: B008
    config: StorageConfig = StorageConfig(),  # noqa: B008  # immutable
    *,
    hopeful: bool = False,
) -> OpenedStorage:
    """Open a member's write-ahead log and snapshots, discarding an incomplete write at the end of the log.

    If the newest snapshot is damaged, it is renamed, and an older snapshot is used with the log that follows it.

    Args:
        syncer: Runs blocking disk operations, usually a `WorkerThread`.
        pause: Awaited between retries while the disk is full.
        hopeful: Avoid reading the snapshot twice. Damage may then be reported only while its chunks are loaded. In that
            case, close the storage and reopen it without `hopeful`.

    Raises:
        CorruptLog, CorruptSnapshot: The files are damaged.
        DiskFull, StorageFailed, OSError: A disk operation failed.
    """
    refuse_etcds_log(disk, wal_dir)
    snapshotter = Snapshotter(disk, snap_dir)
    snapshotter.clean()
    snapshotter.take_back()
    directory_file = DirectoryFile(disk, directory_path(snap_dir), syncer)
    reader, replayed, tail = _choose_snapshot(disk, wal_dir, snapshotter, config.memory_bytes, hopeful)
    snapshot = reader.snapshot
    wal = WAL.resume(disk, wal_dir, replayed, tail, segment_bytes=config.segment_bytes)
    keep_etcd_out(disk, snap_dir)
    hard_state = replayed.hard_state
    if hard_state.term < snapshot.term:  # only before the first save, so there was no vote in that term
        hard_state = HardState(snapshot.term)
    hard_state = hard_state._replace(commit=max(hard_state.commit, snapshot.index))
    replayed.entries.term_before = snapshot.term
    inspection = Inspection(disk, wal, snapshotter, directory_file)
    storage = DurableStorage(
        wal, snapshotter, syncer, replayed.entries, hard_state, snapshot, pause, config, inspection
    )
    clock_file = ClockFile(disk, os.path.join(os.path.dirname(snap_dir), "clock"), syncer)
    return OpenedStorage(storage, replayed.metadata, reader, snapshotter, clock_file, directory_file)


def _choose_snapshot(
    disk: Disk, wal_dir: str, snapshotter: Snapshotter, memory_bytes: int, hopeful: bool
) -> tuple[SnapshotReader, ReplayedLog, Tail]:
    """Returns the newest undamaged snapshot with a mark in the log, and the log after it. If there is one, it
    renames damaged snapshots, and deletes newer ones without a mark, because `purge` would count them."""
    damaged: dict[SnapshotName, CorruptSnapshot] = {}
    unmarked: list[SnapshotName] = []
    for name in snapshotter.names():
        try:
            replayed, tail = read_log(disk, wal_dir, name.index, memory_bytes)
        except CorruptLog as error:  # if the log after a newer snapshot was valid, that snapshot's damage is the reason
            raise next(iter(damaged.values()), error) from error
        if name.index > LAST_FIRST_INDEX and not any((mark.index, mark.term) == name for mark in replayed.marks):
            unmarked.append(name)
            continue
        if replayed.entries.first_index - 1 > name.index:
            break
        try:
            reader = snapshotter.check(name, whole=not hopeful or bool(damaged or unmarked))
        except CorruptSnapshot as damage:
            damaged[name] = damage
            continue
        _refuse_lost_end(wal_dir, snapshotter, unmarked, replayed)
        for newer, reason in damaged.items():
            log.error("damaged snapshot renamed; the member starts with an older one and the log: %s", reason)
            snapshotter.set_aside(newer)
        snapshotter.remove(unmarked)
        return reader, replayed, tail
    missing = CorruptSnapshot(snapshotter.directory, 0, f"the snapshot before the log is missing. {_HALF_LOST}")
    raise next(iter(damaged.values()), missing)


def _refuse_lost_end(wal_dir: str, files: Snapshotter, unmarked: list[SnapshotName], replayed: ReplayedLog) -> None:
    """No leader has sent a snapshot of the only voter. So its entries were in this log, and it is the best copy."""
    last = replayed.entries.last_index
    for name in [name for name in unmarked if name.index > last + 1]:  # that of a forced new cluster is one ahead
        try:
            voters = files.check(name, whole=False).snapshot.conf_state.voters
        except CorruptSnapshot:
            continue
        if voters == (replayed.metadata.member_id,):
            raise CorruptLog(wal_dir, 0, f"the log ends at entry {last}, but the snapshot {name} is newer")
