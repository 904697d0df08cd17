"""The exceptions for disk failures.

After `DiskFull`, the same write may be tried again. All other write errors are final. After a failed fsync, the content
of the disk is unknown, and a second fsync can succeed even though data was lost (PostgreSQL's "fsyncgate", ATC'20 "Can
Applications Recover from fsync Failures?").

This module is not compiled, because compiled classes can't have subclasses in plain Python, such as `CorruptSnapshot`.
"""

from __future__ import annotations

from cluster.errors import reduce_error


class _AtOffset(Exception):
    """An error at a position in a file."""

    __reduce__ = reduce_error

    def __init__(self, file: str, offset: int, reason: str) -> None:
        super().__init__(f"{file}: offset {offset}: {reason}")
        self.file = file
        self.offset = offset
        self.reason = reason


class StorageFailed(_AtOffset):
    """A disk write failed unrecoverably. The member must stop."""


class DiskFull(Exception):
    """The disk is full (ENOSPC, EDQUOT or EFBIG).

    The state has not changed. Retry the same call later, before any other write.
    """

    __reduce__ = reduce_error

    def __init__(self, file: str) -> None:
        super().__init__(f"{file}: no space left on device")
        self.file = file


class DataCorrupt(_AtOffset, ValueError):
    """A file is damaged. `offset` is the beginning of the first damaged part."""


REBUILD = "run `etcdpyctl member rebuild`, which replaces the member by one with a new id"
"""What an operator must do about a member that has lost data."""

WITHOUT_QUORUM = (
    "If most members have lost data, for example after a rollback to VM backups, no quorum can replace them: restart"
    " the member with the newest data with --force-new-cluster --force-new-cluster-bump-revision=1000000000, then"
    " empty the others, register each with `etcdpyctl member add`, and start it with"
    " --initial-cluster-state existing (docs/run/recovery.md)"
)


class DataLost(DataCorrupt):
    """The files are valid, but they lack data that this member once had."""

    def __init__(self, file: str, reason: str, has_own_data: bool = False) -> None:
        super().__init__(file, 0, reason)
        self.has_own_data = has_own_data
        """Whether the files also contain data that the cluster lacks, from a restore or a second bootstrap."""
        self.args = (f"{reason}. This member must not vote again: {REBUILD}",)
