"""Snapshot files. Each one contains the whole state at one index.

This module manages the files of one directory. A snapshot is written with a temporary name and synced. Then the file is
renamed, and the directory is synced. So a file with its final name is complete. The format of `<term>-<index>.snap` (16
hexadecimal digits each) is:

    16 bytes         b"etcdpy snapshot\\n"
    frame            msgpack [version, index, term, voters, learners, header]; the caller defines `header`
    frame ...        the pieces of the state from the state machine
    last frame       length 0xFFFFFFFF, then 8 bytes: the number of pieces before

A frame is u32 length, u32 checksum, bytes. Numbers are little-endian. A checksum is the CRC-32 of the previous checksum
(0 at first), the length and the bytes. So each checksum covers its own piece and all before it, and the last one the
whole file.

The next snapshot overwrites the file of an old one. Deleting it would block the disk, and so the log, on file systems
with `discard`: 1.3 ms per MiB were measured.

A file from another member gets its final name only directly before the log refers to it (`accept`). All methods raise
OSError, except `accept`, which raises the errors of the log.
"""

from __future__ import annotations

import contextlib
import io
import itertools
import os
import re
from collections.abc import Iterable
from typing import NamedTuple

from cluster.process.logs import get_logger
from cluster.storage.disk import Disk, syncing, writing
from cluster.storage.snapshot_format import (
    _MAGIC,
    CorruptSnapshot,
    ReceivedSnapshot,
    SnapshotReader,
    WrittenSnapshot,
    _RawFile,
    encoded,
)
from cluster.storage.trash import Trash
from cluster.storage.wal.segment import TEMPORARY_SUFFIX
from raft.messages import Snapshot

log = get_logger(__name__)

SNAPSHOTS_KEPT = 2
_READ_BYTES = 512 << 10
SUFFIX = ".snap"
_RECEIVED = ".received"
_BROKEN = ".broken"
_SPARE = ".spare"
_NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.snap")
_TEMPORARY_NAME = re.compile(r".+\.([0-9]+)\.[0-9]+\.tmp")


class SnapshotName(NamedTuple):
    """Sorted by age: a higher index is newer."""

    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used here
    term: int

    def __str__(self) -> str:
        return f"{self.term:016x}-{self.index:016x}{SUFFIX}"

    @classmethod
    def parse(cls, text: str) -> SnapshotName | None:
        match = _NAME.fullmatch(text)
        return cls(int(match[2], 16), int(match[1], 16)) if match else None

    @classmethod
    def of(cls, snapshot: Snapshot) -> SnapshotName:
        return cls(snapshot.index, snapshot.term)


class Snapshotter:
    """The snapshots in one directory. All methods block."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self.directory = directory
        self._temporary_names = itertools.count()

    def clean(self) -> None:
        """Deletes unfinished files of an earlier run."""
        for name in self._disk.listdir(self.directory):
            if name.endswith((TEMPORARY_SUFFIX, _RECEIVED)):
                with contextlib.suppress(FileNotFoundError):  # a child process of that run may delete it, too
                    self._disk.unlink(self._join(name))
        self._disk.fsync_dir(self.directory)  # that run may have ended before the name of its last snapshot was durable

    def discard(self, pid: int) -> None:
        """Deletes unfinished files of this child process, which has ended."""
        try:
            for name in self._disk.listdir(self.directory):
                match = _TEMPORARY_NAME.fullmatch(name)
                if match and int(match[1]) == pid:
                    self._disk.unlink(self._join(name))
        except OSError as error:  # the next start tries again
            log.warning("unfinished snapshot could not be deleted: %s", error)

    def names(self) -> list[SnapshotName]:
        """Returns the names, newest first."""
        names = (SnapshotName.parse(text) for text in self._disk.listdir(self.directory))
        return sorted((name for name in names if name is not None), reverse=True)

    def path(self, name: SnapshotName) -> str:
        return self._join(str(name))

    # Writing

    def write(self, snapshot: Snapshot, header: bytes, pieces: Iterable[bytes]) -> None:
        """Writes a whole snapshot. It is used only when the log has a mark for it."""
        self.create(snapshot).write(encoded(snapshot, header, pieces))

    def create(self, snapshot: Snapshot) -> WrittenSnapshot:
        path = self.path(SnapshotName.of(snapshot))
        temporary_path = self._temporary_path(path)
        return WrittenSnapshot(self._disk, self._create(temporary_path), temporary_path, path)

    def _create(self, path: str) -> int:
        """Opens a file with this name for writing. Uses the spare file, unless it has other readers."""
        try:
            for name in self._disk.listdir(self.directory):
                if _is_spare(name):
                    self._disk.rename(self._join(name), path)
                    return self._disk.reuse(path)
        except OSError:
            with contextlib.suppress(FileNotFoundError):
                self._disk.unlink(path)  # not truncated, because another process may read it
        return self._disk.create(path)

    def begin(self, snapshot: Snapshot) -> ReceivedSnapshot:
        """Creates a file for a snapshot from another member. It gets the bytes that `open` reads there."""
        path = self.path(SnapshotName.of(snapshot))
        temporary_path = self._temporary_path(path)
        handle = self._disk.create(temporary_path)
        return ReceivedSnapshot(self._disk, handle, temporary_path, path + _RECEIVED, snapshot)

    def accept(self, snapshot: Snapshot) -> None:
        """Gives a received snapshot its final name durably. Can be repeated. Raises DiskFull and StorageFailed."""
        path = self.path(SnapshotName.of(snapshot))
        with writing(path):
            if self._disk.exists(path + _RECEIVED):
                self._disk.rename(path + _RECEIVED, path)
        with syncing(path):
            self._disk.fsync_dir(self.directory)

    def _temporary_path(self, path: str) -> str:
        return f"{path}.{os.getpid()}.{next(self._temporary_names)}{TEMPORARY_SUFFIX}"

    # Reading

    def check(self, name: SnapshotName, *, whole: bool = True) -> SnapshotReader:
        """Checks all of a file, or only its header. Raises CorruptSnapshot, also if the file can't be read."""
        return self._check(self.path(name), name, whole)

    def _check(self, path: str, name: SnapshotName, whole: bool = True) -> SnapshotReader:
        reader = SnapshotReader(self._disk, path)
        if whole:
            for _ in reader.pieces():
                pass
        if SnapshotName.of(reader.snapshot) != name:
            raise CorruptSnapshot(path, len(_MAGIC), f"this is snapshot {SnapshotName.of(reader.snapshot)}")
        return reader

    def size(self, name: SnapshotName) -> int:
        """0 if the file is missing. It doesn't open the file, which can block on a frozen volume."""
        with contextlib.suppress(OSError):
            if status := self._disk.status(self.path(name)):
                return status.size
        return 0

    def open_reader(self, snapshot: Snapshot) -> SnapshotReader:
        """Opens a snapshot. Raises CorruptSnapshot here, and later while its pieces are read."""
        return SnapshotReader(self._disk, self.path(SnapshotName.of(snapshot)))

    def open(self, snapshot: Snapshot) -> io.BufferedReader:
        """Opens the file to read its bytes. It stays readable until it is closed, even if the snapshot is deleted."""
        handle = self._disk.open(self.path(SnapshotName.of(snapshot)))
        return io.BufferedReader(_RawFile(self._disk, handle), _READ_BYTES)

    # Deleting

    def set_aside(self, name: SnapshotName) -> None:
        """Renames a damaged file, so that it is ignored but not lost."""
        self._disk.rename(self.path(name), self.path(name) + _BROKEN)
        self._disk.fsync_dir(self.directory)

    def take_back(self) -> None:
        """Restores the names of undamaged snapshots that were renamed. `etcdctl backup` renames all files that it can't
        read."""
        for text in self._disk.listdir(self.directory):
            name = SnapshotName.parse(text.removesuffix(_BROKEN))
            if name is None or self._disk.exists(self.path(name)):
                continue
            with contextlib.suppress(CorruptSnapshot):
                self._check(self._join(text), name)
                self._disk.rename(self._join(text), self.path(name))
                log.warning("snapshot %s is undamaged, but was renamed to %s: name restored", name, text)

    def remove(self, names: Iterable[SnapshotName]) -> None:
        for name in names:
            self._disk.unlink(self.path(name))

    def purge(
        self, newest: Snapshot, keep: int = SNAPSHOTS_KEPT, trash: Trash | None = None, *, extras: bool = True
    ) -> None:
        """Deletes old snapshots, except the `keep` newest ones up to `newest`. With `extras`, it keeps one of them as a
        spare file, and the damaged ones. Files go into `trash`, if there is one. A file that can't be deleted only
        takes up space."""
        old = [name for name in self.names() if name.index <= newest.index][max(keep, 1) :]
        files = self._disk.listdir(self.directory)
        spared = not extras or any(map(_is_spare, files))
        delete = self._disk.unlink if trash is None else trash.put
        try:
            for text in files:
                if _is_leftover(text, newest, extras):
                    delete(self._join(text))
            for name in reversed(old):
                if spared:
                    delete(self.path(name))
                else:
                    self._disk.rename(self.path(name), self.path(name) + _SPARE)
                    spared = True
            self._disk.fsync_dir(self.directory)
        except OSError as error:
            log.warning("old snapshot could not be deleted: %s", error)

    def _join(self, name: str) -> str:
        return os.path.join(self.directory, name)


def _is_leftover(text: str, newest: Snapshot, keeps_extras: bool) -> bool:
    stem, suffix = os.path.splitext(text)
    name = SnapshotName.parse(stem)
    if name is None:
        return False
    if suffix == _RECEIVED:  # raft has not needed it
        return name.index < newest.index
    return suffix in (_SPARE, _BROKEN) and not keeps_extras


def _is_spare(name: str) -> bool:
    return name.endswith(_SPARE) and SnapshotName.parse(name.removesuffix(_SPARE)) is not None
