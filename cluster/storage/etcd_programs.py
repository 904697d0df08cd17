"""Protects a member's files from etcd's own programs, and etcd's files from etcdpy.

The data directory has the same layout as etcd's. So `etcdctl backup` or `etcd` may be started on it by mistake.
`etcdctl backup` renames each snapshot that it can't read (`Snapshotter.take_back` restores the names). `etcd` writes
files and deletes old snapshots. Two files in the directory of snapshots stop both programs before they change anything:

- `db` is the name of etcd's database, which etcd opens first. Here, it contains text, so etcd ends with "invalid
  database".
- `not-for-etcd.snap` is an empty snapshot in etcd's format. etcd's programs read the last name first, and need only one
  valid snapshot. Then they look for a log that begins at index 0. A log of etcdpy never does, so they end with "wal:
  file not found".

Version 0.1 ignores both files.
"""

from __future__ import annotations

import logging
import os
from typing import Final

from cluster.storage.disk import Disk, opened, replace_file
from cluster.storage.wal.record import CorruptLog
from cluster.storage.wal.repair import list_segments

log = logging.getLogger(__name__)

_ETCDS_LOG: Final = b"\4\0\0\0\0\0\0\x84"
"""The first bytes of each file of etcd's log."""

_NOTE: Final = b"This directory belongs to etcdpy. The file stops etcd's programs, which would damage the data."
_FILES: Final = {
    "db": _NOTE + b"\n",
    # Protobuf: a CRC-32C, then the checked content: the store as JSON, no members, index 0, term 0.
    "not-for-etcd.snap": b'\x08\xa2\xb1\xec\xf7\x0c\x12t\nj{"note": "' + _NOTE + b'"}\x12\x06\n\x00\x10\x00\x18\x00',
}


def refuse_etcds_log(disk: Disk, directory: str) -> None:
    """Raises CorruptLog if the directory contains a log of etcd."""
    for segment in list_segments(disk, directory)[:1]:
        path = os.path.join(directory, str(segment))
        if _read(disk, path, len(_ETCDS_LOG)) == _ETCDS_LOG:
            raise CorruptLog(path, 0, "written by etcd, whose data etcdpy can't read")


def keep_etcd_out(disk: Disk, directory: str) -> None:
    """Writes both files if they are missing. Call this only for a directory with a log of etcdpy, because the files
    would stop an etcd that uses the directory. If etcd was started here by mistake, its `db` is renamed."""
    for name, content in _FILES.items():
        path = os.path.join(directory, name)
        try:
            if disk.exists(path):
                if _read(disk, path, len(content) + 1) == content:
                    continue
                disk.rename(path, f"{path}.aside-1")
            replace_file(disk, path, content)
        except OSError as error:  # for example a full disk; the next start tries again
            log.warning("the data is not protected from etcd's own programs: %s", error)


def _read(disk: Disk, path: str, size: int) -> bytes:
    with opened(disk, path) as handle:
        return disk.pread(handle, size, 0)
