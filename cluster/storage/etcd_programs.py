"""Protects a member's files from etcd's own programs, and etcd's files from etcdpy.

The data directory has the same layout as etcd's. So `etcdctl backup` or `etcd` may be started on it by mistake.
`etcdctl backup` renames each snapshot that it can't read (`Snapshotter.take_back` restores the names). `etcd` writes
files and deletes old snapshots. Two names in the directory of snapshots stop both programs before they change anything:

- `db` is the name of etcd's database, which etcd opens first. Here, it is a directory, so etcd ends. A backup job
  that copies the file fails, too, instead of saving something without keys.
- `not-for-etcd.snap` is an empty snapshot in etcd's format. etcd's programs read the last name first, and need only one
  valid snapshot. Then they look for a log that begins at index 0. A log of etcdpy never does, so they end with "wal:
  file not found".

Version 0.1 ignores both.
"""

from __future__ import annotations

import itertools
import os
from typing import Final

from cluster.process.logs import get_logger
from cluster.storage.disk import Disk, opened, replace_file
from cluster.storage.wal.record import CorruptLog
from cluster.storage.wal.repair import list_segments

log = get_logger(__name__)

_ETCDS_LOG: Final = b"\4\0\0\0\0\0\0\x84"
"""The first bytes of each file of etcd's log."""

_TEXT: Final = b"This directory belongs to etcdpy. The file stops etcd's programs, which would damage the data."
NOTE: Final = _TEXT + b"\n"
"""The content of `db` as a file: in a directory of 0.3, and at the end of an import."""

_README: Final = b"etcdpy has no database file. For a backup, run `etcdctl snapshot save`. Keep this directory.\n"
# Protobuf: a CRC-32C, then the checked content: the store as JSON, no members, index 0, term 0.
_SNAPSHOT: Final = b'\x08\xa2\xb1\xec\xf7\x0c\x12t\nj{"note": "' + _TEXT + b'"}\x12\x06\n\x00\x10\x00\x18\x00'


def has_etcds_log(disk: Disk, directory: str) -> bool:
    paths = [os.path.join(directory, str(segment)) for segment in list_segments(disk, directory)[:1]]
    return any(_read(disk, path, len(_ETCDS_LOG)) == _ETCDS_LOG for path in paths)


def refuse_etcds_log(disk: Disk, directory: str) -> None:
    """Raises CorruptLog if the directory contains a log of etcd."""
    if has_etcds_log(disk, directory):
        raise CorruptLog(directory, 0, "written by etcd; only the start of a member imports it")


def keep_etcd_out(disk: Disk, directory: str) -> None:
    """Creates both if they are missing. Call this only for a directory with a log of etcdpy, because they would stop
    an etcd that uses the directory."""
    snapshot, database = os.path.join(directory, "not-for-etcd.snap"), os.path.join(directory, "db")
    readme = os.path.join(database, "README")
    try:
        if _content(disk, snapshot, _SNAPSHOT) != _SNAPSHOT:
            replace_file(disk, snapshot, _SNAPSHOT)
        if not disk.exists(readme):
            _make_way(disk, database)
            disk.mkdir(database)
            replace_file(disk, readme, _README)
            disk.fsync_dir(directory)
    except OSError as error:  # for example a full disk; the next start tries again
        log.warning("the data is not protected from etcd's own programs: %s", error)


def _make_way(disk: Disk, database: str) -> None:
    content = _content(disk, database, NOTE)
    if content == NOTE:
        disk.unlink(database)
    elif content is not None:
        kept = next(name for number in itertools.count(1) if not disk.exists(name := f"{database}.of-etcd-{number}"))
        disk.rename(database, kept)
        log.warning(
            "a database of etcd was beside this member's own data, and is not served", extra={"fields": {"file": kept}}
        )


def _content(disk: Disk, path: str, expected: bytes) -> bytes | None:
    """Enough of a file to compare it with `expected`. None if there is no such file."""
    try:
        return _read(disk, path, len(expected) + 1)
    except (FileNotFoundError, IsADirectoryError):
        return None


def _read(disk: Disk, path: str, size: int) -> bytes:
    with opened(disk, path) as handle:
        return disk.pread(handle, size, 0)
