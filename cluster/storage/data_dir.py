"""Creates and locks the data directory. Its layout is the same as etcd's:

    <data-dir>/lock          locked with flock while a member runs
    <data-dir>/member/wal    the write-ahead log, unless `--wal-dir` gives another directory, which has its own lock
    <data-dir>/member/snap   snapshots

Only the owner can read the directories.
"""

from __future__ import annotations

import contextlib
import fcntl
import itertools
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from cluster.errors import reduce_error
from cluster.process.logs import get_logger
from cluster.storage.disk import RealDisk

log = get_logger(__name__)

_LOCK = "lock"
_MODE = 0o700


class DataDirInUse(Exception):
    """Another process uses the data directory."""

    __reduce__ = reduce_error

    def __init__(self, path: str) -> None:
        super().__init__(f"data directory {path} is in use by another process")
        self.path = path


class DataDir:
    """A locked data directory. Create it with `DataDir.open`. The lock lasts until `close` or process exit."""

    def __init__(self, path: str, wal_dir: str, snap_dir: str, locks: list[int]) -> None:
        self.path = path
        """The path of the data directory."""
        self.wal_dir = wal_dir
        """The directory of the write-ahead log."""
        self.snap_dir = snap_dir
        """The directory of the snapshots."""
        self.lock_path = os.path.join(path, _LOCK)
        """The path of the lock file."""
        self._locks = locks

    @classmethod
    def open(cls, path: str, wal_dir: str | None = None) -> DataDir:
        """Lock a data directory, creating any missing directories.

        Raises:
            DataDirInUse: Another process holds the lock.
            OSError: A directory cannot be created or opened.
        """
        path = os.path.abspath(path)
        member = os.path.join(path, "member")
        snap = os.path.join(member, "snap")
        wal = os.path.abspath(wal_dir) if wal_dir else os.path.join(member, "wal")
        _make_private(path)
        locks = [_lock(path)]
        try:
            with contextlib.suppress(OSError):  # NFS locks only files
                locks.append(_lock(path, os.curdir, os.O_RDONLY))  # it holds also if somebody deletes the file
            for directory in (member, snap, wal):
                _make_private(directory)
            if wal_dir:
                locks.append(_lock(wal))
        except BaseException:
            _unlock(locks)
            raise
        return cls(path, wal, snap, locks)

    def set_aside(self, label: str = "") -> list[str]:
        """Move the member's files aside, so that a new member can use this data directory.

        Args:
            label: Appended to `aside` in the new directory names, before a sequence number.

        Returns:
            The directories that now contain the files. The files of a separate `--wal-dir` stay inside it.
        """
        member = os.path.join(self.path, "member")
        places = [_free_name(f"{member}.aside{label}")]
        os.rename(member, places[0])
        if not self.wal_dir.startswith(member + os.sep):
            places.append(_free_name(os.path.join(self.wal_dir, f"aside{label}")))
            _move_files(self.wal_dir, places[1])
        RealDisk().fsync_dir(self.path)
        for directory in (member, self.snap_dir, self.wal_dir):
            _make_private(directory)
        return places

    def descriptors(self) -> list[int]:
        """Return the file descriptors that hold the lock. Their copies in a forked process hold it too."""
        return list(self._locks)

    def close(self) -> None:
        """Release the lock."""
        _unlock(self._locks)
        self._locks = []


@contextmanager
def locked_for_reading(*directories: str) -> Iterator[None]:
    """Keeps a member from starting there. Creates nothing, and allows other readers. Raises DataDirInUse, OSError."""
    with ExitStack() as files:
        for directory in directories:
            try:
                file = files.enter_context(open(os.path.join(directory, _LOCK), "rb"))
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except FileNotFoundError:
                continue
            except BlockingIOError:
                raise DataDirInUse(directory) from None
        yield


def _make_private(path: str) -> None:
    """Creates a directory that only its owner can read. An existing one gets this mode if possible, with a warning.
    There is also a warning if it is a symbolic link, or belongs to another user."""
    if not os.path.isdir(path):
        _make_durably(path)
    if os.path.islink(path):
        log.warning("directory %s is a link to %s", path, os.path.realpath(path))
    found = os.stat(path)
    if found.st_uid != os.geteuid():
        log.warning("directory %s belongs to another user (uid %d), who can read and change it", path, found.st_uid)
    mode = stat.S_IMODE(found.st_mode)
    if mode & 0o077:
        try:
            os.chmod(path, _MODE)
        except PermissionError:  # for example a volume with Kubernetes' fsGroup, which belongs to root
            log.warning(
                "directory %s is accessible to other users (mode %o), and only its owner can change that", path, mode
            )
        else:
            log.warning("directory %s was accessible to other users (mode %o), its mode is now 700", path, mode)


def _make_durably(path: str) -> None:
    """Creates a directory and its parents, and syncs them. Another member on this machine may create the same parents
    now.
    """
    parent = os.path.dirname(path)
    if not os.path.isdir(parent):
        _make_durably(parent)
    try:
        os.mkdir(path, _MODE)
    except FileExistsError:
        if not os.path.isdir(path):
            raise
    RealDisk().fsync_dir(parent)


def _free_name(stem: str) -> str:
    return next(name for number in itertools.count(1) if not os.path.lexists(name := f"{stem}-{number}"))


def _move_files(source: str, target: str) -> None:
    _make_private(target)
    for entry in os.scandir(source):
        if entry.is_file(follow_symlinks=False) and entry.name != _LOCK:
            os.rename(entry.path, os.path.join(target, entry.name))
    for directory in (target, source):
        RealDisk().fsync_dir(directory)


def _lock(directory: str, name: str = _LOCK, flags: int = os.O_RDWR | os.O_CREAT) -> int:
    handle = os.open(os.path.join(directory, name), flags | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BaseException as error:
        os.close(handle)
        raise (DataDirInUse(directory) if isinstance(error, BlockingIOError) else error) from None
    return handle


def _unlock(locks: list[int]) -> None:
    for handle in locks:
        os.close(handle)
