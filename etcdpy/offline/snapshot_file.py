"""Reads the snapshots that `etcdpyctl snapshot save` writes, and those in a member's `member/snap`."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any, NamedTuple

from cluster.codec import unpack_value
from cluster.storage.disk import RealDisk
from cluster.storage.failures import DataCorrupt
from cluster.storage.snapshot_format import SnapshotReader
from etcdpy.member.state_machine import StateMachine, summarize
from etcdpy.v2.store.store import Store


class InvalidSnapshot(Exception):
    """The file is damaged, or no snapshot. The text is one line for the user."""


class Status(NamedTuple):
    """`revision` is the store's index, and `hash` the file's last checksum."""

    hash: int
    revision: int
    keys: int
    bytes: int


class ReadOnlyDisk:
    """Also reads files that this user can't change. It is no subclass, because `RealDisk` may be compiled."""

    def open(self, path: str) -> int:
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def __getattr__(self, name: str) -> Any:
        return getattr(RealDisk(), name)


def read_status(path: Path) -> Status:
    """Checks the whole file. Raises InvalidSnapshot."""
    try:
        reader = SnapshotReader(ReadOnlyDisk(), str(path))
        index, keys = summarize(reader.pieces())
    except (DataCorrupt, ValueError) as error:
        raise _invalid(path, error) from None
    return Status(reader.checksum, index, keys, path.stat().st_size)


def load_for_new_cluster(path: Path, *, verifies: bool = True) -> StateMachine:
    """The state with which a new cluster begins. It depends only on the file. Raises InvalidSnapshot."""
    machine = StateMachine(Store())
    try:
        reader = SnapshotReader(ReadOnlyDisk(), str(path), verifies=verifies)
        _, saved_ns, *_ = unpack_value(reader.header)
        machine.load(reader.pieces())
    except (DataCorrupt, ValueError, TypeError, LookupError, AttributeError) as error:
        raise _invalid(path, error) from None
    machine.begin_again(saved_ns)
    return machine


def _invalid(path: Path, error: Exception) -> InvalidSnapshot:
    return InvalidSnapshot(str(error) if isinstance(error, DataCorrupt) else f"{path}: damaged snapshot: {error}")
