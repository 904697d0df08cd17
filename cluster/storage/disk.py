"""The interface to the disk: the few operations that the log and the snapshots need.

`RealDisk` uses the operating system. The simulator has another `Disk`, which loses unsynced data, tears writes, becomes
full, or fails. Nothing else in `cluster` opens, writes or syncs files of the data directory.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple, Protocol

from cluster.process import system
from cluster.storage.failures import DiskFull, StorageFailed

SECTOR_BYTES: Final = 512
"""A disk writes a sector completely or not at all."""

SHRINK_BYTES: Final = 1 << 20
"""A file is deleted in steps of this size (`shrink`)."""

UNLIMITED_BYTES: Final = 1 << 60

NO_SPACE_ERRORS: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)

_KEPT_FROM_ROOT_BYTES: Final = 16 << 20  # the most that ext4 counts as free, but needs for itself
_OWNER_ONLY: Final = 0o600


class FileStatus(NamedTuple):
    device: int
    inode: int
    size: int


class Disk(Protocol):
    """Paths are absolute. A handle is a number without further meaning. Every method may raise OSError."""

    def open(self, path: str) -> int:
        """Opens an existing file for reading and writing."""

    def create(self, path: str) -> int:
        """Opens a new, empty file that only its owner can read. An existing file is emptied."""

    def reuse(self, path: str) -> int:
        """Opens an existing file to overwrite it. Raises BlockingIOError if it is open elsewhere or has another name.
        It must be a regular file, not a link."""

    def close(self, handle: int) -> None: ...

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """Reads `size` bytes, or fewer at the end of the file."""

    def pwrite(self, handle: int, data: bytes, offset: int) -> None:
        """Writes all of `data`. After an exception, a part of it may be written."""

    def truncate(self, handle: int, size: int) -> None: ...

    def fdatasync(self, handle: int) -> None:
        """Makes the file's content and size durable."""

    def size(self, handle: int) -> int: ...

    def rename(self, old: str, new: str) -> None:
        """Renames a file atomically. The new name is durable after `fsync_dir`."""

    def unlink(self, path: str) -> None: ...

    def listdir(self, path: str) -> list[str]:
        """Returns the sorted file names."""

    def exists(self, path: str) -> bool: ...

    def status(self, file: str | int) -> FileStatus | None:
        """Takes a path or a handle. Returns None if there is no such file or directory."""

    def free_bytes(self, path: str) -> int:
        """How much this process can still write in a directory."""

    def mkdir(self, path: str) -> None:
        """Creates a directory that only its owner can read, unless it exists."""

    def fsync_dir(self, path: str) -> None:
        """Makes created, renamed and deleted names in the directory durable."""


class RealDisk:
    """File access through the operating system. Handles are file descriptors, and failures raise `OSError`."""

    def open(self, path: str) -> int:
        """Open an existing file for reading and writing, and return its handle."""
        return os.open(path, os.O_RDWR | os.O_CLOEXEC)

    def create(self, path: str) -> int:
        """Create a file that only its owner can access, or truncate an existing file. Returns its handle."""
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, _OWNER_ONLY)

    def reuse(self, path: str) -> int:
        """Open an existing file to overwrite it. Raises `OSError` if it is a symbolic link or is shared."""
        handle = os.open(path, os.O_RDWR | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            _refuse_shared(handle, path)
        except OSError:
            self.close(handle)
            raise
        return handle

    def close(self, handle: int) -> None:
        """Close a file."""
        os.close(handle)

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """Read `size` bytes at `offset`. Returns fewer only at the end of the file."""
        pieces = []
        while size:
            piece = os.pread(handle, size, offset)
            if not piece:
                break
            pieces.append(piece)
            size -= len(piece)
            offset += len(piece)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def pwrite(self, handle: int, data: bytes, offset: int) -> None:
        """Write all of `data` at `offset`."""
        written = os.pwrite(handle, data, offset)
        while written < len(data):
            written += os.pwrite(handle, memoryview(data)[written:], offset + written)

    def truncate(self, handle: int, size: int) -> None:
        """Set the size of a file in bytes."""
        os.ftruncate(handle, size)

    def fdatasync(self, handle: int) -> None:
        """Flush a file's data to durable storage."""
        system.sync_data(handle)

    def size(self, handle: int) -> int:
        """Return the size of a file in bytes."""
        return os.fstat(handle).st_size

    def rename(self, old: str, new: str) -> None:
        """Rename a file or directory atomically."""
        os.rename(old, new)

    def unlink(self, path: str) -> None:
        """Delete a file."""
        os.unlink(path)

    def listdir(self, path: str) -> list[str]:
        """List the names in a directory, sorted."""
        return sorted(os.listdir(path))

    def exists(self, path: str) -> bool:
        """Return whether a path exists."""
        return os.path.exists(path)

    def status(self, file: str | int) -> FileStatus | None:
        """Return the device, inode and size for a path or handle, or None if the file does not exist."""
        try:
            found = os.stat(file)
        except (FileNotFoundError, NotADirectoryError):
            return None
        return FileStatus(found.st_dev, found.st_ino, found.st_size)

    def free_bytes(self, path: str) -> int:
        """Return the space available to this process on the volume that contains `path`."""
        volume = os.statvfs(path)
        if not volume.f_blocks:  # ramfs, and some FUSE file systems
            return UNLIMITED_BYTES
        for_root = volume.f_bfree * volume.f_frsize - _KEPT_FROM_ROOT_BYTES if system.may_use_reserved_blocks() else 0
        return max(volume.f_bavail * volume.f_frsize, for_root)

    def mkdir(self, path: str) -> None:
        """Create a directory and its parents, unless they exist."""
        os.makedirs(path, 0o700, exist_ok=True)

    def fsync_dir(self, path: str) -> None:
        """Flush a directory, so that file creations, renames and deletions in it are durable."""
        handle = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            system.sync(handle)
        finally:
            os.close(handle)


def _refuse_shared(handle: int, path: str) -> None:
    """Raises OSError if the file may have another reader: a peer that gets it as a snapshot, or a copy by an operator.
    If the system can't tell, the file counts as shared, too."""
    status = os.fstat(handle)
    if not stat.S_ISREG(status.st_mode):
        raise OSError(errno.EINVAL, "not a regular file", path)
    if status.st_nlink > 1:
        raise BlockingIOError(errno.EAGAIN, "the file has another name", path)
    system.refuse_if_open_elsewhere(handle)


def write_failure(error: OSError, path: str, offset: int) -> DiskFull | StorageFailed:
    """Returns DiskFull if the write can be repeated later, and otherwise StorageFailed."""
    if error.errno in NO_SPACE_ERRORS:
        return DiskFull(path)
    return StorageFailed(path, offset, f"write failed: {error.strerror}")


def sync_failure(error: OSError, path: str, offset: int) -> StorageFailed:
    """Returns StorageFailed, because a failed fsync must never be repeated."""
    return StorageFailed(path, offset, f"fsync failed: {error.strerror}")


@contextmanager
def writing(path: str, offset: int = 0) -> Iterator[None]:
    """Converts an OSError in the block with `write_failure`."""
    try:
        yield
    except OSError as error:
        raise write_failure(error, path, offset) from error


@contextmanager
def syncing(path: str, offset: int = 0) -> Iterator[None]:
    """Converts an OSError in the block with `sync_failure`."""
    try:
        yield
    except OSError as error:
        raise sync_failure(error, path, offset) from error


@contextmanager
def opened(disk: Disk, path: str) -> Iterator[int]:
    handle = disk.open(path)
    try:
        yield handle
    finally:
        disk.close(handle)


def shrink(disk: Disk, path: str) -> bool:
    """Frees the last MiB of a file, or deletes the file if it has no more than that. Returns whether it still exists.
    Raises OSError.

    Deleting 64 MiB at once blocks a disk for 60 to 90 ms if its file system has the option `discard`. A file that has
    other readers or names is deleted at once, because they need its content."""
    try:
        handle = disk.reuse(path)
    except OSError:  # also on file systems that can't tell whether the file has other readers
        disk.unlink(path)
        return False
    try:
        rest = disk.size(handle) - SHRINK_BYTES
        if rest > 0:
            disk.truncate(handle, rest)
            disk.fdatasync(handle)
    finally:
        disk.close(handle)
    if rest <= 0:
        disk.unlink(path)
    return rest > 0


def replace_file(disk: Disk, path: str, content: bytes) -> None:
    """Writes a small file durably. After a crash, it has either the old or the new content. Raises OSError."""
    temporary = f"{path}.tmp"
    handle = disk.create(temporary)
    try:
        disk.pwrite(handle, content, 0)
        disk.fdatasync(handle)
    finally:
        disk.close(handle)
    disk.rename(temporary, path)
    disk.fsync_dir(os.path.dirname(path))
