"""Reads and writes the format of snapshot files. `snapshot_files` describes it."""

from __future__ import annotations

import contextlib
import io
import os
import struct
from collections.abc import Generator, Iterable, Iterator
from itertools import chain

import msgpack
from zlib_ng.zlib_ng import crc32

from cluster.storage.disk import Disk
from cluster.storage.failures import DataCorrupt
from raft.messages import ConfState, Snapshot

FORMAT_VERSION = 1

_MAGIC = b"etcdpy snapshot\n"
_FRAME = struct.Struct("<II")
_LENGTH = struct.Struct("<I")
_COUNT = struct.Struct("<Q")
_END = 0xFFFFFFFF

SYNC_EVERY_BYTES = 1 << 20
"""An fsync of the log waits for the data that is being synced: 12 ms for 8 MiB, and 4 ms for 1 MiB."""


class CorruptSnapshot(DataCorrupt):
    """The snapshot file is incomplete or damaged."""


class _TemporaryFile:
    """A file with a temporary name, which is renamed to `path` when it is complete."""

    def __init__(self, disk: Disk, handle: int, temporary_path: str, path: str) -> None:
        """`handle` belongs to the file at `temporary_path`, whose old content is overwritten."""
        self._disk = disk
        self._temporary_path = temporary_path
        self._path = path
        self._handle = handle
        self._offset = 0
        self._synced = 0
        self._sync_every_bytes = SYNC_EVERY_BYTES
        self._open = True

    def _write(self, data: bytes) -> None:
        self._disk.pwrite(self._handle, data, self._offset)
        self._offset += len(data)
        if self._offset - self._synced >= self._sync_every_bytes:
            self._sync()

    def _sync(self) -> None:
        self._disk.fdatasync(self._handle)
        self._synced = self._offset

    def _finish(self) -> None:
        if self._disk.size(self._handle) > self._offset:
            self._disk.truncate(self._handle, self._offset)
        self._sync()
        self._close()
        self._disk.rename(self._temporary_path, self._path)
        self._disk.fsync_dir(os.path.dirname(self._path))

    def _close(self) -> None:
        if self._open:
            self._open = False
            self._disk.close(self._handle)

    def abort(self) -> None:
        """Deletes the temporary file."""
        self._close()
        with contextlib.suppress(OSError):  # the next start deletes it
            self._disk.unlink(self._temporary_path)


def encoded(snapshot: Snapshot, header: bytes, pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yields the content of a snapshot file."""
    yield _MAGIC
    voters, learners = snapshot.conf_state
    first = msgpack.packb((FORMAT_VERSION, snapshot.index, snapshot.term, voters, learners, header))
    frames = checksum = 0
    for data in chain([first], pieces):
        frames += 1
        checksum = _checksum(len(data), data, checksum)
        yield _FRAME.pack(len(data), checksum) + data
    last = _COUNT.pack(frames - 1)
    yield _FRAME.pack(_END, _checksum(_END, last, checksum)) + last


class WrittenSnapshot(_TemporaryFile):
    """A snapshot of this member."""

    def write(self, content: Iterable[bytes], sync_every_bytes: int = SYNC_EVERY_BYTES) -> None:
        """Makes the file durable. After an exception, there is no file."""
        self._sync_every_bytes = sync_every_bytes
        try:
            for data in content:
                self._write(data)
            self._finish()
        except BaseException:
            self.abort()
            raise

    def add(self, pieces: Iterable[bytes]) -> None:
        """Like `write`, in parts. The caller must end it with `finish` or `abort`."""
        self._write(b"".join(pieces))

    def add_unsynced(self, pieces: Iterable[bytes]) -> None:
        """Like `add`, but only `finish` waits for the disk."""
        for data in pieces:
            self._disk.pwrite(self._handle, data, self._offset)
            self._offset += len(data)

    def finish(self) -> None:
        self._finish()


class ReceivedSnapshot(_TemporaryFile):
    """A snapshot from another member. The caller must end it with `commit` or `abort`."""

    def __init__(self, disk: Disk, handle: int, temporary_path: str, path: str, snapshot: Snapshot) -> None:
        super().__init__(disk, handle, temporary_path, path)
        self._snapshot = snapshot

    def write(self, piece: bytes) -> None:
        self._write(piece)

    def commit(self) -> None:
        """Checks the whole file, and syncs it, ready for `Snapshotter.accept`. Raises CorruptSnapshot, OSError: then
        the caller must call `abort`."""
        reader = SnapshotReader(self._disk, self._temporary_path)
        for _ in reader.pieces():
            pass
        if reader.snapshot != self._snapshot:
            raise CorruptSnapshot(self._temporary_path, len(_MAGIC), f"this is {reader.snapshot}")
        self._finish()


class SnapshotReader:
    """Reads `snapshot` and `header` immediately, and the state with `pieces`. Both raise CorruptSnapshot. After the
    last piece, `checksum` is that of the whole file."""

    def __init__(self, disk: Disk, path: str, *, verifies: bool = True) -> None:
        """Without `verifies`, wrong checksums are ignored."""
        self._disk = disk
        self._path = path
        self._verifies = verifies
        self.checksum = 0
        frames = self._frames()
        try:
            _, _, first = next(frames)
            self.snapshot, self.header = _unpack_first(first)
        except CorruptSnapshot:
            raise
        except ValueError as error:
            raise self._corrupt(len(_MAGIC), str(error)) from error
        finally:
            frames.close()

    def pieces(self) -> Iterator[bytes]:
        """Yields the checked pieces of the state. Raises CorruptSnapshot if the file is incomplete."""
        for number, (length, offset, data) in enumerate(self._frames()):
            if length == _END:
                if _COUNT.unpack(data)[0] != number - 1:
                    raise self._corrupt(offset, "pieces are missing")
            elif number > 0:
                yield data

    def _frames(self) -> Generator[tuple[int, int, bytes], None, None]:
        try:
            handle = self._disk.open(self._path)
        except OSError as error:
            raise self._corrupt(0, f"cannot be read: {error.strerror}") from error
        try:
            yield from self._read_frames(handle)
        except OSError as error:
            raise self._corrupt(0, f"cannot be read: {error.strerror}") from error
        finally:
            self._disk.close(handle)

    def _read_frames(self, handle: int) -> Iterator[tuple[int, int, bytes]]:
        size = self._disk.size(handle)
        offset, checksum, length = len(_MAGIC), 0, 0
        if self._disk.pread(handle, offset, 0) != _MAGIC:
            raise self._corrupt(0, "not a snapshot")
        while length != _END:
            frame = self._disk.pread(handle, _FRAME.size, offset)
            if len(frame) < _FRAME.size:
                raise self._corrupt(offset, "the end of the file is missing")
            length, stated = _FRAME.unpack(frame)
            data_bytes = _COUNT.size if length == _END else length
            if offset + _FRAME.size + data_bytes > size:
                raise self._corrupt(offset, "a piece is longer than the rest of the file")
            data = self._disk.pread(handle, data_bytes, offset + _FRAME.size)
            checksum = _checksum(length, data, checksum)
            if checksum != stated and self._verifies:
                raise self._corrupt(offset, "checksum mismatch")
            self.checksum = stated
            yield length, offset, data
            offset += _FRAME.size + data_bytes
        if offset != size:
            raise self._corrupt(offset, "unexpected data after the end of the snapshot")

    def _corrupt(self, offset: int, reason: str) -> CorruptSnapshot:
        return CorruptSnapshot(self._path, offset, reason)


class _RawFile(io.RawIOBase):
    """A file of a `Disk` with the interface of Python's file objects."""

    def __init__(self, disk: Disk, handle: int) -> None:
        self._disk = disk
        self._handle = handle
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def readinto(self, buffer: object) -> int:
        view = memoryview(buffer)  # type: ignore[arg-type]  # typeshed has no name for a buffer before 3.12
        data = self._disk.pread(self._handle, len(view), self._position)
        view[: len(data)] = data
        self._position += len(data)
        return len(data)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        start = {os.SEEK_SET: 0, os.SEEK_CUR: self._position}.get(whence)
        self._position = offset + (self._disk.size(self._handle) if start is None else start)
        return self._position

    def tell(self) -> int:
        return self._position

    def close(self) -> None:
        if not self.closed:
            self._disk.close(self._handle)
        super().close()


def _checksum(length: int, data: bytes, before: int) -> int:
    return crc32(data, crc32(_LENGTH.pack(length), before))


def _unpack_first(data: bytes) -> tuple[Snapshot, bytes]:
    """Raises ValueError."""
    try:
        version, *fields = msgpack.unpackb(data)
        if version != FORMAT_VERSION:
            raise ValueError(f"format version {version} is not supported, expected {FORMAT_VERSION}")
        index, term, voters, learners, header = fields
        return Snapshot(index, term, ConfState(tuple(voters), tuple(learners))), header
    except TypeError as error:
        raise ValueError("invalid snapshot header") from error
