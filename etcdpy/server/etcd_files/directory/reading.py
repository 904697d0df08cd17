"""Puts the state of an etcd member together, from its database and its log."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Any, Final

from cluster.members.membership import Membership
from etcdpy.base.moved import logger_name
from etcdpy.server.etcd_files.bbolt.pages import DamagedFile
from etcdpy.server.etcd_files.directory import messages
from etcdpy.server.etcd_files.directory.files import Layout
from etcdpy.server.etcd_files.directory.members import change_members, members_in_database, saved_members
from etcdpy.server.etcd_files.directory.v2_store import METHODS, V2Store
from etcdpy.server.etcd_files.directory.v3_writes import apply_writes
from etcdpy.server.etcd_files.directory.wal import Log, Snapshot
from etcdpy.server.etcd_files.snapshot import buckets, reading
from etcdpy.server.etcd_files.snapshot.file import Progress, SnapshotFile
from etcdpy.server.revision_jump import FIXED_STEP
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v3.state_machine import VersionedStateMachine

log = logging.getLogger(logger_name(__name__))

_NORMAL, _CONF_CHANGE = 0, 1
_APPLIED_INDEX: Final = b"consistent_index"
_SINCE_3_5: Final = (b"term", b"confState")
_NEEDS_SNAP_FILE: Final = "no valid .snap file fits the log, and etcd before 3.6 has its v2 keys and its members there"


class History:
    """What etcd's log says: the members, the v2 store, and the v3 requests. Raises ValueError, LookupError, TypeError
    and DecodeError for damaged content."""

    def __init__(self, found: Log, layout: Layout) -> None:
        self.snapshot = found.snapshot
        self.last_index = found.snapshot.last_index + len(found.entries)
        self.v2 = V2Store(found.snapshot.v2_store)
        self.membership, members_index = _first_members(found, self.v2, layout)
        self.v3_entries: list[Any] = []
        for entry in found.entries:
            if entry.type == _CONF_CHANGE:
                if entry.index > members_index:
                    change_members(self.membership, self.v2, entry.data)
            elif entry.type != _NORMAL:
                raise DamagedFile(f"entry {entry.index} has the unknown type {entry.type}")
            elif (request := messages.V2Request.FromString(entry.data)).method in METHODS:
                self.v2.apply(request)
            else:
                self.v3_entries.append(entry)
        if found.snapshot.lacks_file and self.v2.is_used:
            raise DamagedFile(_NEEDS_SNAP_FILE)
        # A restore writes one entry for each member, and a snapshot after them, all in term 1.
        self.is_unused_restore = self.last_index == len(self.membership.members) and (self.last_index, 1) in found.marks


def _first_members(found: Log, v2: V2Store, layout: Layout) -> tuple[Membership, int]:
    """The members with which the replay begins, and the index of the last entry that they include."""
    if not found.snapshot.lacks_file:
        return saved_members(found.cluster_id, v2), found.snapshot.last_index
    with _database(layout, found.snapshot).open("rb") as opened:
        file = SnapshotFile(opened, lambda *_: None)
        if not _is_of_3_6_or_later(file):
            raise DamagedFile(_NEEDS_SNAP_FILE)
        return members_in_database(found.cluster_id, found.member_id, file), _applied_index(file)


def _is_of_3_6_or_later(file: SnapshotFile) -> bool:
    """etcd writes its storage version up to 4 s after the cluster's version."""
    if b"storageVersion" in dict(file.items(buckets.META)):
        return True
    version = dict(file.items(b"cluster")).get(b"clusterVersion", b"0.0")
    return tuple(map(int, version.split(b".")[:2])) >= (3, 6)


def load(
    layout: Layout, history: History | None, v2: EtcdStateMachine, v3: VersionedStateMachine, progress: Progress
) -> None:
    """Fills two new state machines. `history` is None if there is only a database. Raises CannotImport, OSError and
    the errors of `History`."""
    with _database(layout, history.snapshot if history else Snapshot()).open("rb") as opened:
        file = SnapshotFile(opened, progress)
        if history is None and file.has_hash:  # a saved snapshot; once etcd runs on it, the hash is outdated
            file.verify_hash()
        reading.load(file, v2, v3)
        v2.store.jump_to(v2.store.index + FIXED_STEP)
        applied, has_old_v2 = _applied_index(file), file.has_old_v2
        is_of_3_5 = any(name in _SINCE_3_5 for name, _ in file.items(buckets.META))
    if history is not None:
        history.v2.validate_rules(is_of_3_5)
        _replay(history, applied, v2, v3, has_old_v2)
    # No secret has leaked, so the first one need not raise the revision of users and roles, which would end all JWTs.
    v3.auth.restore(v3.auth.without_secret().as_value())


def _replay(history: History, applied: int, v2: EtcdStateMachine, v3: VersionedStateMachine, has_old_v2: bool) -> None:
    if applied > history.last_index:
        log.warning("etcd's WAL ends before its database: later changes of v2 keys and of members may be missing")
    apply_writes(v3, (entry for entry in history.v3_entries if entry.index > applied))
    if history.v2.is_used:
        history.v2.move_to(v2)
    elif has_old_v2 and not history.is_unused_restore:
        log.warning("the v2 keys and users are those of the earlier move from etcdpy to etcd")


def _database(layout: Layout, snapshot: Snapshot) -> Path:
    """A follower that has received a snapshot may have stopped before it renamed the new database."""
    with layout.database.open("rb") as opened:
        applied = _applied_index(SnapshotFile(opened, lambda *_: None))
    if applied >= snapshot.last_index:
        return layout.database
    received = layout.snap / f"{snapshot.last_index:016x}.snap.db"
    if not received.exists():
        raise DamagedFile(f"the database ends at index {applied}, but the log begins after {snapshot.last_index}")
    return received


def _applied_index(file: SnapshotFile) -> int:
    return int.from_bytes(dict(file.items(buckets.META)).get(_APPLIED_INDEX, b""), "big")
