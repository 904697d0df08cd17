"""Finds etcd's files in a data directory, and keeps etcd away from them. Nothing here changes a file."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from cluster.storage.etcd_programs import NOTE, has_etcds_log
from cluster.storage.read_only_disk import ReadOnlyDisk
from cluster.storage.wal.identity import read_metadata
from etcdpy.server.etcd_files.bbolt.pages import DamagedFile
from etcdpy.server.etcd_files.bbolt.reader import Database
from etcdpy.server.etcd_files.snapshot import buckets


class CannotImport(Exception):
    """None of etcd's files was changed. The text is one line that says what to do."""


class Layout(NamedTuple):
    """The places of a member's files, which are the same for etcd and etcdpy."""

    data: Path
    wal: Path

    @classmethod
    def of(cls, data_dir: str, wal_dir: str | None = None) -> Layout:
        data = Path(os.path.abspath(data_dir))
        return cls(data, Path(os.path.abspath(wal_dir)) if wal_dir else data / "member" / "wal")

    @property
    def member(self) -> Path:
        return self.data / "member"

    @property
    def snap(self) -> Path:
        return self.member / "snap"

    @property
    def database(self) -> Path:
        return self.snap / "db"

    @property
    def segments(self) -> list[Path]:
        return sorted(self.wal.glob("????????????????-????????????????.wal"))

    @property
    def has_note(self) -> bool:
        """Whether our note has the place of etcd's database."""
        path = self.database
        return path.is_file() and path.stat().st_size == len(NOTE) and path.read_bytes() == NOTE

    @property
    def has_database(self) -> bool:
        return self.database.is_file() and not self.has_note


def is_etcds(layout: Layout) -> bool:
    """Whether the directory has data of etcd, even damaged data. Raises OSError."""
    if layout.segments:
        disk, wal = ReadOnlyDisk(), str(layout.wal)
        return has_etcds_log(disk, wal) or (layout.has_database and read_metadata(disk, wal) is None)
    return layout.has_database and not _is_unused(layout.database)


def _is_unused(database: Path) -> bool:
    """etcd creates the file before it founds or joins a cluster, and the bucket for keys afterwards."""
    try:
        with database.open("rb") as file:
            return not database.stat().st_size or set(Database(file).buckets) <= {buckets.META}
    except DamagedFile:
        return False


@contextmanager
def locked(layout: Layout) -> Iterator[None]:
    """Holds the lock on the database, so that etcd can't start. Raises CannotImport if etcd runs. During a
    defragmentation, it has only the lock on its log."""
    with ExitStack() as files:
        try:
            for path in filter(Path.is_file, [layout.database]):
                fcntl.flock(files.enter_context(path.open("rb")), fcntl.LOCK_EX | fcntl.LOCK_NB)
            for path in layout.segments[-1:]:
                fcntl.lockf(files.enter_context(path.open("rb")), fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise CannotImport(f"{path} is in use: etcd is still running there. Stop it first") from None
        yield
