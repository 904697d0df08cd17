"""Lets only one `snapshot follow` write to a folder, also where locks don't reach other hosts (NFS with `nolock`).

Each run has a directory of its own in the folder, and touches it all the time. A newcomer that sees this stops. If it
sees no sign of life, it removes that directory. This is fencing, because the owner may only be paused:

- Each new file is written in the run's directory, and then moved to its place. That fails without the directory.
- An append opens its file, and then verifies the claim. A new run first replaces the open file by a copy. So a late
  append goes to a file that has no name any more.
"""

from __future__ import annotations

import errno
import fcntl
import os
import secrets
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from cluster.storage.disk import RealDisk, replace_file
from etcdpy.base.files import descriptor
from etcdpy.recovery.archive.folder import LOCK, timelines
from etcdpy.recovery.archive.segments import OPEN
from etcdpy.recovery.save import CannotSave

LISTEN_SECONDS: Final = 1.5
"""For a sign of life. Some file systems keep only whole seconds."""
POLL_SECONDS: Final = 0.05

_RUN: Final = ".follow-"
_REMOVED: Final = ".removed"
_GONE: Final = (errno.ENOENT, errno.ESTALE)
_NO_LOCKS: Final = (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP)


class Claim:
    """`directory` is for this run's temporary files. The methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def verify(self) -> None:
        """Also gives the sign of life. Raises CannotSave if the claim is lost."""
        try:
            os.utime(self.directory)  # unlike a read, NFS never serves this from its cache
        except OSError as error:
            if error.errno not in _GONE:
                raise
            raise CannotSave(f"{_in_use(self.directory.parent)} now, or was deleted") from None

    def write(self, path: Path, data: bytes) -> None:
        """Creates or replaces a file, atomically and durably."""
        replace_file(RealDisk(), str(self.directory / path.name), data)
        self.publish(self.directory / path.name, path)

    def publish(self, temporary: Path, path: Path) -> None:
        """Moves a file or a folder out of `directory`."""
        temporary.rename(path)
        RealDisk().fsync_dir(str(path.parent))


@contextmanager
def claimed(folder: Path) -> Iterator[Claim]:
    """Creates the folder if necessary. Raises CannotSave, OSError."""
    folder.mkdir(0o700, parents=True, exist_ok=True)
    if (folder / "member").is_dir() or timelines(folder) == [folder]:
        raise CannotSave(f"{folder} is a data directory or a part of a backup: choose another folder")
    RealDisk().fsync_dir(str(folder.parent))
    (folder / LOCK).touch(0o600)
    with (folder / LOCK).open("ab") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise CannotSave(_in_use(folder)) from None
        except OSError as error:
            if error.errno not in _NO_LOCKS:
                raise
        earlier = _runs(folder)
        if _shows_life(earlier or _files_of_old_release(folder)):
            raise CannotSave(_in_use(folder))
        _fence(earlier)
        _delete_leftovers(folder)
        claim = Claim(folder / f"{_RUN}{secrets.token_hex(8)}")
        claim.directory.mkdir(0o700)
        try:
            _fence(_runs(folder)[:-1])  # runs that start together agree on the one that stays
            claim.verify()
            yield claim
        finally:
            shutil.rmtree(claim.directory, ignore_errors=True)


def _in_use(folder: Path) -> str:
    return f"{folder} is in use by another `snapshot follow`"


def _runs(folder: Path) -> list[Path]:
    return sorted(folder.glob(f"{_RUN}*"))


def _files_of_old_release(folder: Path) -> list[Path]:
    """Before 0.7, a run has no directory. But it appends to its open file, or begins the next one in that timeline."""
    files = [file for timeline in timelines(folder)[-1:] for file in timeline.glob(f"*{OPEN}")]
    return [files[0].parent, *files] if files else []


def _shows_life(paths: list[Path]) -> bool:
    first: dict[Path, int] = {}
    deadline = time.monotonic() + LISTEN_SECONDS
    while paths and time.monotonic() < deadline:
        for path in paths:
            with suppress(FileNotFoundError):
                if (touched := _touched_at(path)) != first.setdefault(path, touched):
                    return True
        time.sleep(POLL_SECONDS)
    return False


def _touched_at(path: Path) -> int:
    with descriptor(path) as handle:  # NFS refreshes its cache of attributes only at an open
        return os.fstat(handle).st_mtime_ns


def _fence(runs: list[Path]) -> None:
    """Renames them first, so that their owners can't publish a half-deleted subfolder."""
    for run in runs:
        with suppress(FileNotFoundError):
            shutil.rmtree(run.rename(run.with_name(_REMOVED + run.name)), ignore_errors=True)


def _delete_leftovers(folder: Path) -> None:
    """Those of an interrupted `_fence`, and the temporary files of releases before 0.7."""
    for directory in (*folder.glob(f"{_REMOVED}{_RUN}*"), folder / "timeline.tmp"):
        shutil.rmtree(directory, ignore_errors=True)
    for file in (*folder.glob("base.tmp*"), *folder.glob("[0-9]*/*.base.*.part")):
        file.unlink(missing_ok=True)
