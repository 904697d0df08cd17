"""Opens the data directory, and first imports etcd's data if it has any (`etcd_files/directory/DESIGN.md`).

Everything is read and decided before the first change, so a refusal leaves the directory as it is.
"""

from __future__ import annotations

import hashlib
import logging
import os
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError

from cluster.members.membership import Member, Membership, compute_cluster_id
from cluster.start.bootstrap import create_imported_member
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.storage.failures import DiskFull
from etcdpy.base.moved import logger_name
from etcdpy.server.config.config import Config
from etcdpy.server.etcd_files.directory import takeover
from etcdpy.server.etcd_files.directory.files import CannotImport, Layout, is_etcds, locked
from etcdpy.server.etcd_files.directory.reading import History, load
from etcdpy.server.etcd_files.directory.wal import read_log
from etcdpy.server.member.first_start import validate_size
from etcdpy.server.member.member_tls import make_tls
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store

log = logging.getLogger(logger_name(__name__))

PROGRESS_SECONDS: Final = 2.0

_BY_SNAPSHOT: Final = (
    "A cluster can't have members of both etcd and etcdpy. Save a snapshot with `etcdctl snapshot save`, and run"
    " `etcdpyctl snapshot restore` on each machine (docs/run/migration.md). Or, to go on with this member alone, add"
    " --force-new-cluster"
)


class _Import(NamedTuple):
    membership: Membership
    own: Member
    term: int
    state: StateMachine


def open_data_dir(config: Config) -> DataDir:
    """Raises CannotImport, QuotaTooSmall, ConfigError, DataDirInUse, OSError and the storage's errors."""
    layout = Layout.of(config.data_dir, config.wal_dir)
    with ExitStack() as etcds_locks, ExitStack() as on_failure:
        found = None
        if not takeover.is_committed(layout) and is_etcds(layout):
            etcds_locks.enter_context(locked(layout))
            log.info("importing etcd's data directory", extra={"fields": {"data_dir": str(layout.data)}})
            found = _read(config, layout)
            validate_size(found.state, config.quota_backend_bytes, "etcd's")
            make_tls(config, str(layout.data))  # a member that can't start leaves the directory to etcd
        directory = DataDir.open(config.data_dir, config.wal_dir)
        on_failure.callback(directory.close)
        try:
            takeover.recover(layout)
            if found is not None:
                _write(layout, found)
        except (OSError, DiskFull) as error:
            raise OSError(
                f"the import in {layout.data} was interrupted: {error}. No data is lost: correct this, and start etcdpy"
                " again"
            ) from None
        on_failure.pop_all()
        return directory


def _read(config: Config, layout: Layout) -> _Import:
    state, progress = StateMachine(Store()), _Progress()
    if not layout.has_database:
        raise CannotImport(
            f"{layout.wal} has a log of etcd, but {layout.database} is not its database. Check --data-dir and --wal-dir"
        )
    for directory in (layout.data, layout.member, layout.snap, layout.wal):
        if directory.exists() and not os.access(directory, os.R_OK | os.W_OK | os.X_OK):
            raise CannotImport(
                f"uid {os.geteuid()} can't read and write {directory}. Run etcdpy as etcd's user, on a writable volume"
            )
    try:
        if not layout.segments:
            membership, own = _members_from_flags(config, layout)
            log.warning("there is a database of etcd without a WAL: writes that were only in the WAL are not imported")
            load(layout, None, state.v2, state.v3, progress.show)
            return _Import(_tied_to(state, membership), own, 1, state)
        found = read_log(layout, progress.show)
        history = History(found, layout)
        membership, own = _members_from_log(config, layout, history, found.member_id)
        load(layout, history, state.v2, state.v3, progress.show)
        return _Import(membership, own, 1 if history.is_unused_restore else max(found.term, 1), state)
    except (ValueError, TypeError, LookupError, OverflowError, RecursionError, DecodeError) as error:
        raise CannotImport(
            f"etcd's files in {layout.data} are damaged, or don't belong together: {error}. Check --wal-dir. If etcd"
            " starts there, save a snapshot with it. Then run `etcdpyctl snapshot restore` with a new data directory"
        ) from None


def _members_from_log(config: Config, layout: Layout, history: History, own_id: int) -> tuple[Membership, Member]:
    """Members that have run together may have different data. Restored ones have the same until they run."""
    membership = history.membership
    own = membership.get(own_id)
    if config.force_new_cluster:
        urls = own.peer_urls if own else tuple(map(str, config.initial_advertise_peer_urls))
        own = Member(own_id, config.name, urls)
        others = {*membership.removed, *(member.id for member in membership.members)} - {own_id}
        return Membership(membership.cluster_id, [own], others), own
    if own is None:
        raise CannotImport(f"etcd's member {own_id:x} in {layout.data} is not part of its cluster. {_BY_SNAPSHOT}")
    if len(membership.members) > 1 and not history.is_unused_restore:
        raise CannotImport(f"{layout.data} belongs to one of {len(membership.members)} members of etcd. {_BY_SNAPSHOT}")
    return membership, own


def _members_from_flags(config: Config, layout: Layout) -> tuple[Membership, Member]:
    """As in etcd, a database alone is the first state of a new cluster."""
    if any(layout.snap.glob("*.snap")) or Layout.of(config.data_dir).segments:
        raise CannotImport(
            f"{layout.data} has files of etcd's Raft log, but {layout.wal} has no WAL. Check --wal-dir. If the WAL is"
            f" lost, move all files except db out of {layout.snap}: then its last writes and the v2 keys are missing"
        )
    if config.initial_cluster_state != "new" and not config.force_new_cluster:
        raise CannotImport(
            f"{layout.database} is a database of etcd, but --initial-cluster-state is existing. To serve its keys, use"
            " --initial-cluster-state=new. To join a cluster, move the file away"
        )
    names = [config.name] if config.force_new_cluster else config.initial_cluster
    urls = {name: config.initial_cluster[name] for name in names}
    membership = Membership.bootstrap(urls, config.initial_cluster_token)
    return membership, next(member for member in membership.members if member.name == config.name)


def _tied_to(state: StateMachine, membership: Membership) -> Membership:
    """Raft takes the first states of all members for equal. So only members with equal data get the same cluster id."""
    if len(membership.members) == 1:
        return membership
    log.warning("all members need the same database; otherwise they refuse each other with 'cluster ID mismatch'")
    digest = hashlib.sha256()
    for piece in state.dump():
        digest.update(piece)
    ids = membership.cluster_id, int.from_bytes(digest.digest()[:8], "big")
    return Membership(compute_cluster_id(ids), membership.members)


def _write(layout: Layout, found: _Import) -> None:
    pieces = _Progress().writing(found.state.dump())
    takeover.take_over(
        layout, lambda place: create_imported_member(RealDisk(), place, found.membership, found.own, found.term, pieces)
    )
    keys = found.state.v3.store.keys
    fields = {"revision": keys.revision, "v3_keys": len(keys.living), "members": len(found.membership.members)}
    log.info("etcd's data imported", extra={"fields": fields})


class _Progress:
    """Logs the start of each step, and then a line every few seconds."""

    def __init__(self) -> None:
        self._step = ""
        self._next_at = 0.0

    def show(self, step: str, done: int, total: int) -> None:
        if step != self._step or time.monotonic() >= self._next_at:
            self._step, self._next_at = step, time.monotonic() + PROGRESS_SECONDS
            sizes = {"done_bytes": done, "total_bytes": total} if total else {"done_bytes": done}
            log.info("import in progress", extra={"fields": {"step": step, **sizes}})

    def writing(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        done = 0
        for piece in pieces:
            self.show("Writing", done, 0)
            done += len(piece)
            yield piece
