"""Before each start of a member, and after its end, asks `cluster/elections/trust.py` what to do with its volume."""

from __future__ import annotations

import asyncio
import gc
import logging
from functools import partial

from cluster.elections.trust import Flags, Serve, State, Stop, Survey, Volume, Wait, decide
from cluster.members.membership import Membership
from cluster.recovery.volume import read_volume, state_after
from cluster.start.assembly import Assembly
from cluster.start.bootstrap import CannotJoin, member_at, other_peer_urls
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.storage.durable import storage_exists
from cluster.storage.failures import DataLost, StorageFailed
from cluster.storage.inspection import REPLACED
from cluster.transport.reports import STARTUP_SURVEY_SECONDS, survey
from etcdpy.server.config.config import Config
from etcdpy.server.member.initial_check import DataDiffers
from etcdpy.server.member.member_tls import MemberTls
from etcdpy.server.member.rejoin.waiting import Waiting, fingerprint
from etcdpy.server.process.stop_signals import on_stop_signals

log = logging.getLogger(__name__)


def flags_of(config: Config, *, is_first_start: bool = False, uses_certificates: bool = False) -> Flags:
    """`--initial-cluster` is validated only for a first start."""
    urls, initial = tuple(map(str, config.initial_advertise_peer_urls)), config.initial_cluster
    urls = initial.get(config.name, urls) if is_first_start else urls
    is_new, token = config.initial_cluster_state == "new", config.initial_cluster_token
    locate = partial(member_at, urls)
    return Flags(config.name, urls, initial, token, locate, is_new, config.auto_rejoin, uses_certificates)


class AutoRejoin:
    """Outlives the members of one process. `count` is the number of their replacements. While `is_due`, the process
    opens its data directory again."""

    def __init__(self, config: Config) -> None:
        self.count = 0
        self.is_due = False
        self._config = config
        self._found: Volume | None = None
        self._damage = ""
        self._has_warned = self._has_ended = False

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
        """Set `is_due` if the process can go on. Without an `error`, the member was removed."""
        if not self._config.auto_rejoin or self._config.force_new_cluster:
            return
        if (state := _state_after(error, directory)) is None:
            return
        own = read_volume(RealDisk(), directory, state, error.reason if isinstance(error, DataLost) else str(error))
        is_certain = isinstance(error, DataLost | DataDiffers)  # and peers have said so
        own = own._replace(has_peers=is_certain or (own.has_peers if knew_peers is None else knew_peers))
        self.is_due = self._has_ended = not isinstance(decide(own, Survey(flags_of(self._config))), Stop)
        if state is State.UNUSABLE and not is_certain and not isinstance(error, StorageFailed):
            is_repeated, self._damage = own.reason == self._damage, own.reason
            if not is_repeated:  # damage counts only if the next attempt finds it, too
                return
        self._found = None if state is State.INTACT else own
        if state is State.DIVERGED:
            log.error(
                "this member is not replaced automatically, because it has data that the cluster lacks, from a restore"
                " or a second bootstrap. For a restore, stop all old members first, and restore this one again"
            )
        elif self.is_due and state is State.UNUSABLE:
            log.error(
                "this member's data is unusable, so it must be replaced", extra={"fields": {"reason": own.reason}}
            )
        elif self.is_due and error is not None:
            log.error("this member cannot use its volume for now", extra={"fields": {"reason": own.reason}})

    async def prepare(self, assembly: Assembly, tls: MemberTls) -> bool:
        """Wait until the directory has usable files. Returns False after a stop signal, after an operator's removal,
        and with `is_due` if the volume has changed."""
        seen, found, self._found = fingerprint(assembly.directory), self._found, None
        if self._has_ended:  # free the previous member's store
            gc.unfreeze()
            gc.collect()
        own = found or read_volume(RealDisk(), assembly.directory)
        has_log = found is None and storage_exists(RealDisk(), assembly.directory.wal_dir)
        if has_log and (own.state is State.UNREADABLE or self._config.force_new_cluster):
            return True  # opening the files tells which error it is
        is_first, has_tls = found is None and not has_log, assembly.dialler.uses_certificates
        flags = flags_of(self._config, is_first_start=is_first, uses_certificates=has_tls)
        if not isinstance(decide(own, Survey(flags)), Wait):
            return True
        if own.state is State.INTACT:
            responses = await survey(other_peer_urls(assembly.initial), assembly.dialler, STARTUP_SURVEY_SECONDS)
            if (verdict := decide(own, Survey(flags, responses))) == Serve():
                return True
            own = own._replace(reason=verdict.reason) if isinstance(verdict, Wait) else own
        return await self._wait(Waiting(self._config, assembly, tls, own, flags, seen), own.state)

    async def _wait(self, waiting: Waiting, state: State) -> bool:
        gc.enable()  # the wait may last for days
        task = asyncio.create_task(waiting.run())
        stopped = asyncio.Event()

        def stop(_: object) -> None:
            stopped.set()
            task.get_loop().call_soon_threadsafe(task.cancel)

        try:
            with on_stop_signals(stop):
                self.is_due = not await task and not stopped.is_set()
        except asyncio.CancelledError:
            if not stopped.is_set():
                raise
        except CannotJoin:
            if state is not State.REMOVED:
                raise
            return False
        self.count += waiting.is_replaced
        self._damage = ""
        return not (stopped.is_set() or self.is_due)


def _state_after(error: BaseException | None, directory: DataDir) -> State | None:
    if error is None:
        return State.REMOVED
    if isinstance(error, StorageFailed):  # after a failed write, a restart shows what the files are worth
        if not storage_exists(RealDisk(), directory.wal_dir):
            return State.UNUSABLE
        return State.INTACT if error.reason == REPLACED else None
    return State.UNUSABLE if isinstance(error, DataDiffers) else state_after(error, RealDisk(), directory)
