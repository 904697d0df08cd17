"""The format of an archive's bases.

A base is a snapshot file. Its header has the applier's three fields, and then those of `BaseHeader`: the member writes
the first four (`etcdpy/server/member/log_feed.py`), and `follow` adds the rest. Release 0.5 wrote only the first two.
The history's id and `terms` are in the applier's fields, so a base has them even if an earlier release has saved it.
"""

from __future__ import annotations

from collections import deque
from pathlib import Path
from typing import Final, NamedTuple

import msgpack

from cluster.codec import unpack_value
from cluster.committed_log import Cursor
from cluster.members.cluster_version import history_in
from cluster.members.term_starts import TermStarts
from cluster.storage.failures import DataCorrupt
from cluster.storage.read_only_disk import ReadOnlyDisk
from cluster.storage.snapshot_format import SnapshotReader, encoded
from etcdpy.client.v3.snapshot import Download
from etcdpy.recovery.archive.segments import UNLABELLED, Label
from etcdpy.server.member.corruption_check import UNKNOWN_MEMBER
from etcdpy.server.member.log_feed import Head
from etcdpy.server.member.state_machine import users_and_alarms

BASE: Final = ".base"

_OF_APPLIER: Final = 3


class BaseHeader(NamedTuple):
    """The base is the state of `member`. `named` has the ids in its alarms CORRUPT, or is None if the header lacks
    them. At the time `followed`, or 0, the log had reached the base."""

    cursor: Cursor
    head: Head
    member: int
    named: list[int] | None
    label: Label
    followed: int
    terms: TermStarts

    @property
    def time(self) -> int:
        return self.followed or self.head.wall_ns // 1000


def read_base(path: Path, *, verifies: bool) -> BaseHeader:
    """Raises DataCorrupt."""
    reader = SnapshotReader(ReadOnlyDisk(), str(path))
    if verifies:
        deque(reader.pieces(), maxlen=0)
    try:
        _, _, version, *fields = unpack_value(reader.header)
        cursor, head = Cursor(*fields[0]), Head(*fields[1])
        member, named = fields[2:4] or (UNKNOWN_MEMBER, None)
        label, followed = fields[4:6] or (UNLABELLED, 0)
        label = Label(*label) if len(label) == len(UNLABELLED) else Label(timeline=label[1])  # as in log format 2
        label = label._replace(history=history_in(version))
        return BaseHeader(cursor, head, member, named, label, followed, TermStarts(version))
    except (ValueError, TypeError, IndexError):
        raise DataCorrupt(str(path), 0, "not a base of `snapshot follow`") from None


def named_in(path: Path, header: BaseHeader) -> list[int]:
    """Reads the whole file if the header lacks the ids. Raises DataCorrupt."""
    if header.named is not None:
        return header.named
    read_base(path, verifies=True)  # the stores would report damage as a fault of their own format
    return users_and_alarms(SnapshotReader(ReadOnlyDisk(), str(path)).pieces()).corrupt_members()


def rewrite_header(path: Path, header: BaseHeader) -> None:
    """Replaces the file when the new one is durable. Raises DataCorrupt, OSError."""
    reader = SnapshotReader(ReadOnlyDisk(), str(path))
    packed = msgpack.packb([*unpack_value(reader.header)[:_OF_APPLIER], *header[:-1]], unicode_errors="surrogateescape")
    with Download(path) as file:
        for piece in encoded(reader.snapshot, packed, reader.pieces()):
            file.write(piece)
        file.keep()
