"""Decides whether a member that has stopped, or has no files, should rejoin its cluster instead of exiting."""

from __future__ import annotations

import asyncio
import errno
import gc
import logging
from contextlib import suppress
from typing import Final

from cluster.members.membership import Membership
from cluster.recovery.rejoin_plan import Situation
from cluster.recovery.replacement import Replacement
from cluster.recovery.salvage import has_peers
from cluster.start.assembly import Assembly
from cluster.start.bootstrap import CannotJoin
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.storage.durable import has_member_files, storage_exists
from cluster.storage.failures import DataCorrupt, DataLost, StorageFailed
from etcdpy.server.config.config import Config
from etcdpy.server.member.initial_check import DataDiffers
from etcdpy.server.member.member_tls import MemberTls
from etcdpy.server.member.rejoin.waiting import Waiting
from etcdpy.server.process.stop_signals import on_stop_signals

log = logging.getLogger(__name__)

NOT_DAMAGE: Final = (errno.EACCES, errno.EPERM, errno.EROFS, errno.EMFILE, errno.ENFILE, errno.ENOMEM)
"""After these errors, the files may be intact."""


class AutoRejoin:
    """Outlives the members of one process. `count` is the number of their replacements."""

    def __init__(self, config: Config) -> None:
        self.count = 0
        self.is_due = False
        self._config = config
        self._is_removed = False
        self._has_warned = False

    @property
    def would_bootstrap_alone(self) -> bool:
        config = self._config
        return config.auto_rejoin and config.initial_cluster_state == "new" and len(config.initial_cluster) == 1

    def warn_if_grown(self, membership: Membership) -> None:
        if not self._has_warned and len(membership.members) > 1:
            self._has_warned = True
            log.warning(
                "--initial-cluster lists only this member: if it loses its disk and no peer reaches it at once, it"
                " starts a second cluster. List all members"
            )

    def member_ended(self, directory: DataDir, error: BaseException | None, *, knew_peers: bool | None = None) -> None:
        """Set `is_due` if rejoining can help. Without an `error`, the member was removed."""
        if not self._config.auto_rejoin or self._config.force_new_cluster:
            return
        self._is_removed = error is None
        if isinstance(error, DataLost) and error.has_own_data:
            log.error(
                "this member is not replaced automatically, because it has data that the cluster lacks, from a restore"
                " or a second bootstrap. For a restore, stop all old members first, and restore this one again"
            )
        elif error is None or isinstance(error, DataLost | DataDiffers):
            self.is_due = True
        elif _is_damage(error, directory):
            self.is_due = self._has_peers(directory) if knew_peers is None else knew_peers
        if self.is_due and error is not None:
            reason = error.reason if isinstance(error, DataLost) else str(error)
            log.error("this member's data is unusable, so it must be replaced", extra={"fields": {"reason": reason}})

    def _has_peers(self, directory: DataDir) -> bool:
        known = has_peers(RealDisk(), directory.snap_dir)
        return len(self._config.initial_cluster) > 1 if known is None else known

    async def prepare(self, assembly: Assembly, tls: MemberTls) -> bool:
        """Wait until the directory has usable files. Returns False after a stop signal or an operator's removal."""
        own = self._situation(assembly)
        if own is None:
            return True
        if self.is_due:  # free the previous member's store
            gc.unfreeze()
            gc.collect()
        self.is_due = False
        gc.enable()  # the wait may last for days
        waiting = Waiting(self._config, assembly, tls, own)
        task = asyncio.create_task(waiting.run())
        stopped = asyncio.Event()

        def stop(_: object) -> None:
            stopped.set()
            task.get_loop().call_soon_threadsafe(task.cancel)

        try:
            with on_stop_signals(stop):
                await task
        except asyncio.CancelledError:
            if not stopped.is_set():
                raise
        except CannotJoin:
            if not own.is_removed:
                raise
            return False
        if waiting.is_replaced:
            self.count += 1
        return not stopped.is_set()

    def _situation(self, assembly: Assembly) -> Situation | None:
        """None if the member should open its files as usual."""
        disk, directory = RealDisk(), assembly.directory
        replacement, is_empty = Replacement(disk, directory), False
        if not self.is_due:
            if not self._config.auto_rejoin or storage_exists(disk, directory.wal_dir):
                return None
            if replacement.interrupted_plan() is not None:
                log.info("resuming an interrupted replacement", extra={"fields": {"file": replacement.plan_path}})
            elif not has_member_files(disk, directory.snap_dir):
                is_empty = True
            elif not self._has_peers(directory):
                return None
        old = None
        with suppress(OSError):  # the peer URLs identify the member, too
            old = replacement.old_ids()
        may_bootstrap = is_empty and self._config.initial_cluster_state == "new"
        peer_urls = assembly.peer_urls
        if not self.is_due:  # `--initial-cluster` is validated only for a member without data
            peer_urls = assembly.initial.peer_urls[assembly.initial.name]
        return Situation(assembly.initial, peer_urls, may_bootstrap, old, self._is_removed)


def _is_damage(error: BaseException, directory: DataDir) -> bool:
    if isinstance(error, StorageFailed):  # after a failed write, a restart shows what the files are worth
        return not storage_exists(RealDisk(), directory.wal_dir)
    cause = error.__cause__
    return isinstance(error, DataCorrupt) and not (isinstance(cause, OSError) and cause.errno in NOT_DAMAGE)
