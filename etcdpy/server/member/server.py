"""Turns a configuration into a member: its files, its `Replica` and its ports.

At the start, the member reads its files, connects to the other members, and then opens its ports. It stops in the
opposite order: it finishes the clients' requests (`client_stop.py`), transfers the leadership, and closes the files and
the connections. All that has one deadline (`stop_deadline.py`).
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import signal
import sys
import time
from functools import partial

import raft.rawnode
from cluster.elections.trust import State, Stop, Survey, Volume, decide
from cluster.members.cluster_version import ClusterVersion
from cluster.process.runtime import real_runtime
from cluster.process.system import FDATASYNC_IS_DURABLE
from cluster.recovery.new_cluster import force_new_cluster
from cluster.recovery.replay import replay
from cluster.replica import ReplicaConfig
from cluster.start.assembly import Assembly
from cluster.start.bootstrap import CannotJoin, InitialCluster, other_peer_urls
from cluster.start.joining import NoPeerAnswers
from cluster.storage.data_dir import DataDir
from cluster.storage.directory_file import Origin
from cluster.storage.disk import RealDisk
from cluster.storage.durable import LAST_FIRST_INDEX, OpenedStorage, StorageConfig, storage_exists
from cluster.storage.failures import DataCorrupt, StorageFailed
from cluster.storage.flusher import Flusher, NoFlusher
from cluster.storage.measured_disk import MeasuredDisk
from cluster.storage.snapshot_format import CorruptSnapshot
from cluster.storage.syncer import WorkerThread
from cluster.transport.dial import Connect, Dialler, open_connection
from cluster.transport.handler import peer_handler
from cluster.transport.reports import STARTUP_SURVEY_SECONDS, survey
from etcdpy import __version__
from etcdpy.base.compiled import is_compiled
from etcdpy.base.moved import logger_name
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.config.config import Config
from etcdpy.server.etcd_files.directory.files import CannotImport
from etcdpy.server.login.applications import ApplicationConnections
from etcdpy.server.member.absent_members import AbsentMembers
from etcdpy.server.member.commands import since
from etcdpy.server.member.etcd_import import open_data_dir
from etcdpy.server.member.events import Events
from etcdpy.server.member.first_start import QuotaTooSmall, is_unused_restore, validate_size
from etcdpy.server.member.forced_bump import ForcedBump
from etcdpy.server.member.history_room import HistoryRoom
from etcdpy.server.member.initial_check import DataDiffers
from etcdpy.server.member.member_tls import MemberTls, make_tls, warnings
from etcdpy.server.member.ports import Peers, Ports, open_ports
from etcdpy.server.member.publication import Publication
from etcdpy.server.member.rejoin.auto_rejoin import AutoRejoin, flags_of
from etcdpy.server.member.rejoin.peer_api import RejoinApi
from etcdpy.server.member.repacking import Repacking
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.member.stop_deadline import AFTER_REPLICA, StopDeadline
from etcdpy.server.member.ticks import add_corruption_checks, add_regular_work
from etcdpy.server.monitoring.expiry import CertificateExpiry
from etcdpy.server.monitoring.health_socket import serve_health
from etcdpy.server.monitoring.sources import Sources
from etcdpy.server.process.acceptor import Acceptor
from etcdpy.server.process.descriptors import limit_for_clients, limit_for_peers, reserve_for_probes
from etcdpy.server.process.garbage import GarbageCollection
from etcdpy.server.process.memory import FREE_BYTES
from etcdpy.server.process.memory_limit import memory_limit
from etcdpy.server.process.scheduler import Share
from etcdpy.server.process.stop_signals import on_stop_signals
from etcdpy.server.process.systemd import notify, notify_when_ready
from etcdpy.server.process.work import Work
from etcdpy.server.snapshot_rows import SnapshotFormatError
from etcdpy.server.v2.store.event_history import EventHistory
from etcdpy.server.v2.store.store import Store

log = logging.getLogger(logger_name(__name__))

REQUEST_GRACE_SECONDS = 5.0
"""A request waits for two election timeouts and this time, as in etcd."""
POLL_SECONDS = 0.01


async def serve(config: Config, connect: Connect = open_connection, *, ends_process: bool = False) -> int:
    """Runs one member until SIGTERM, SIGINT or its removal from the cluster. Returns the exit code. `connect` opens all
    connections to other members. Raises errors that prevent the start or stop the member: DataDirInUse, OSError, and
    the storage's errors.

    With `ends_process`, the process exits at the stop's deadline at the latest, also if this function has returned."""
    rejoin = AutoRejoin(config)
    while True:
        try:
            code = await _serve_once(config, connect, rejoin, ends_process)
            if not rejoin.is_due:
                return code
        except DataDiffers as reason:
            if not rejoin.is_due:
                log.critical("member stopped", extra={"fields": {"reason": str(reason)}})
                return 1
        except (DataCorrupt, StorageFailed, OSError):
            if not rejoin.is_due:
                raise


async def _serve_once(config: Config, connect: Connect, rejoin: AutoRejoin, ends_process: bool) -> int:
    rejoin.is_due = False
    try:
        directory = open_data_dir(config)
    except (CannotImport, QuotaTooSmall) as reason:
        log.error("cannot start on etcd's data directory", extra={"fields": {"reason": str(reason)}})
        return 1
    try:
        tls = make_tls(config, directory.path)
        assembly = _assembly(config, directory, tls, connect)
        if not await rejoin.prepare(assembly, tls):
            return 0
        try:
            server = await _open(config, assembly, tls)
        except (DataCorrupt, OSError) as damage:
            rejoin.member_ended(directory, damage)
            raise
        with on_stop_signals(partial(server.end, ends_process=ends_process)):
            return await server.run(directory, rejoin, ends_process=ends_process)
    except (CannotJoin, NoPeerAnswers) as reason:
        log.error("cannot join the cluster", extra={"fields": {"reason": str(reason)}})
        return 1
    except QuotaTooSmall as reason:
        log.error("cannot start on the restored data directory", extra={"fields": {"reason": str(reason)}})
        return 1
    finally:
        directory.close()


async def open_server(config: Config, directory: DataDir, connect: Connect = open_connection) -> Server:
    """Opens a member for a caller that starts and stops it. It doesn't rejoin. Raises QuotaTooSmall, CannotJoin."""
    tls = make_tls(config, directory.path)
    return await _open(config, _assembly(config, directory, tls, connect), tls)


def _assembly(config: Config, directory: DataDir, tls: MemberTls, connect: Connect) -> Assembly:
    return Assembly(
        directory,
        InitialCluster(config.name, config.initial_cluster, config.initial_cluster_token),
        tuple(map(str, config.initial_advertise_peer_urls)),
        Dialler(tls.peers, connect, config.peer_require_tls),
        _replica_config(config),
        StorageConfig(segments_kept=config.max_wals, snapshots_kept=config.max_snapshots),
    )


async def _open(config: Config, assembly: Assembly, tls: MemberTls) -> Server:
    """Creates the member's files at its first start, and opens them. Raises QuotaTooSmall, CannotJoin."""
    joins = config.initial_cluster_state != "new"
    if not joins and not storage_exists(RealDisk(), assembly.directory.wal_dir):
        await _refuse_second_cluster(config, assembly)
    await assembly.ensure_files(StateMachine(Store()).dump, joins=joins)
    amount = config.force_new_cluster_bump_revision if config.force_new_cluster else 0
    bump = ForcedBump(RealDisk(), assembly.directory.snap_dir, amount)
    bump.forget_if_unset()
    if config.force_new_cluster:
        await _force_new_cluster(config, assembly, bump)
    with contextlib.suppress(CorruptSnapshot, SnapshotFormatError):
        return Server(config, assembly, tls, hopeful=True)
    gc.collect()  # what was loaded before the damage
    return Server(config, assembly, tls)


async def _force_new_cluster(config: Config, assembly: Assembly, bump: ForcedBump) -> None:
    files = assembly.open_files(RealDisk(), WorkerThread())
    if is_unused_restore(files):  # afterwards, it has an entry
        _validate_restore(files, None, config)
    state, version = StateMachine(Store()), ClusterVersion(__version__, since)
    try:
        await force_new_cluster(files, state, version, amend_state=partial(bump.apply, state))
    except BaseException:
        files.storage.close()
        raise


async def _refuse_second_cluster(config: Config, assembly: Assembly) -> None:
    flags = flags_of(config, is_first_start=True)._replace(may_replace=False)
    responses = await survey(other_peer_urls(assembly.initial), assembly.dialler, STARTUP_SURVEY_SECONDS)
    if isinstance(verdict := decide(Volume(State.EMPTY), Survey(flags, responses)), Stop):
        raise CannotJoin(verdict.reason)


def _validate_restore(files: OpenedStorage, loaded: StateMachine | None, config: Config) -> None:
    """Raises QuotaTooSmall, and then closes the files. Without a `loaded` state, it reads the snapshot."""
    try:
        if loaded is None:
            replay(files.snapshot, (), loaded := StateMachine(Store()), ClusterVersion(__version__, since))
        validate_size(loaded, config.quota_backend_bytes, "the backup's")
    except BaseException:
        files.storage.close()
        raise


def _replica_config(config: Config) -> ReplicaConfig:
    return ReplicaConfig(
        name=config.name,
        client_urls=tuple(map(str, config.advertise_client_urls)),
        tick_seconds=config.heartbeat_interval_ms / 1000,
        election_ticks=config.election_timeout_ms // config.heartbeat_interval_ms,
        request_timeout_seconds=REQUEST_GRACE_SECONDS + 2 * config.election_timeout_ms / 1000,
        strict_reconfig=config.strict_reconfig_check,
        snapshot_count=config.snapshot_count,
        version=__version__,
        since=since,
        compares_histories=True,
    )


def _client_bytes(share: Share, history: EventHistory) -> int:
    """The history of v2 is kept for watches, and is no part of the store's size."""
    return share.memory.total + FREE_BYTES * len(share.records.open) + history.memory_bytes()


class Server:
    """A replica of the store, with its ports."""

    def __init__(self, config: Config, assembly: Assembly, tls: MemberTls, *, hopeful: bool = False) -> None:
        """Opens the member's files and rebuilds its state. Raises DataCorrupt, StorageFailed, OSError. `hopeful` is
        that of `open_storage`."""
        self._config = config
        self._tls = tls
        self._dialler = assembly.dialler
        directory = assembly.directory
        tick_seconds = config.heartbeat_interval_ms / 1000
        self._sources = Sources(tls.expiries, directory.wal_dir, directory.snap_dir, tick_seconds)
        fsync = not config.unsafe_no_fsync
        disk = MeasuredDisk(
            self._sources.log_synced, self._sources.snapshot_fsyncs.observe, fsync, self._sources.snapshot_saves.observe
        )
        if not fsync:
            syncer = WorkerThread(flusher=NoFlusher() if FDATASYNC_IS_DURABLE else None)
        else:
            syncer = WorkerThread(flusher=Flusher(self._sources.log_synced) if FDATASYNC_IS_DURABLE else None)
        files = assembly.open_files(disk, syncer, hopeful=hopeful)
        storage = files.storage
        self._sources.log_bytes = lambda: storage.appended_bytes
        self._sources.durable_index = lambda: storage.last_index
        self.store = Store(config.v2_quirks, config.watch_history)
        self._state_machine = StateMachine(self.store)
        self._history_room = HistoryRoom(self._state_machine, config.quota_backend_bytes, memory_limit())
        self.replica, self._transport = assembly.open_replica(files, self._state_machine)
        self._transport.stats.begin_transfer = self._sources.transfers.begin
        self._sources.is_compiled = is_compiled(raft.rawnode)
        if is_unused_restore(files):
            _validate_restore(files, self._state_machine, config)
        runtime = real_runtime(asyncio.get_running_loop())
        self._lease_expiry = add_regular_work(self.replica, self._state_machine, config, runtime, Work(Share()).start)
        self._initial_check = add_corruption_checks(self.replica, self._state_machine, config, runtime)
        self._sources.compared_at = lambda: self._initial_check.compared_at
        self._sources.hash_seconds = lambda: self._initial_check.hasher.seconds
        self.node = self.replica.node
        began_empty = files.directory_file is not None and files.directory_file.saved.origin == Origin.FOUNDED
        self._rejoin_api = RejoinApi(self.replica, self._dialler, config.initial_cluster_token, began_empty=began_empty)
        self._sources.replaced_peers = lambda: self._rejoin_api.replacements.count
        self._data_dir = directory.path
        self._events = Events(self.node, self._state_machine)
        self._publication = Publication(self.node, tuple(map(str, config.advertise_client_urls)))
        self._ports: Ports | tuple[()] = ()
        self._acceptor = Acceptor(config.socket_reuse_port)
        self._watching: list[asyncio.Task[None]] = []
        self._deadline: StopDeadline | None = None
        self._is_signalled = False

    async def run(self, directory: DataDir, rejoin: AutoRejoin, *, ends_process: bool) -> int:
        """Starts, serves and stops. Afterwards, `rejoin` knows whether the process goes on."""
        self._sources.rejoins = rejoin.count
        if rejoin.would_bootstrap_alone:
            self.replica.at_each_tick(partial(rejoin.warn_if_grown, self.node.membership))
        try:
            await self.start()
            return await self.run_until_stopped()
        finally:
            if ends_process:
                self.enforce_deadline(str(sys.exception() or "removal"))
            if self._is_signalled or not self._config.auto_rejoin:
                notify("STOPPING=1")
            await self.stop()
            if not self._is_signalled:
                rejoin.member_ended(directory, sys.exception(), knew_peers=len(self.node.membership.members) > 1)
            if rejoin.is_due:
                self._begin_stop().lift()

    async def start(self) -> None:
        """Takes part in the cluster, and opens the ports. Raises OSError if an address is not available."""
        client_bytes = partial(_client_bytes, Share(), self.store.history)
        state = self._state_machine
        repacking = Repacking(state, Work(Share()).start)
        garbage = GarbageCollection(time.monotonic, state.used_bytes, client_bytes, repacking.count_writes_and_copies)
        state.new_containers = garbage.excluding_large_store
        self.replica.at_each_tick(garbage.check)
        self.replica.at_each_tick(repacking.tick)
        self.replica.at_each_tick(self._history_room.tick)
        self.replica.at_each_tick(self._sources.event_loop.check)
        self.replica.at_each_tick(self._events.expiries.tick)
        self.replica.at_each_tick(AbsentMembers(self.node, time.monotonic).tick)
        self.replica.after_each_ready(self._events.check)
        if self._tls.clients:
            applications = ApplicationConnections(state.v2.auth, state.v3.auth)
            self._tls.clients.last_check = applications.admit
            state.v2.auth.on_change.append(applications.review)
            self.replica.at_each_tick(applications.review)
        self._lease_expiry.has_open_ports = False
        self.replica.start()
        for warning in warnings(self._config):
            log.warning(warning)
        cluster = ClusterService(self.node, time.time, self.replica.disk)
        self._watching = [
            asyncio.create_task(CertificateExpiry(self._tls.expiries, time.time).watch()),
            asyncio.create_task(self._sources.disk_usage.watch()),
            asyncio.create_task(self._sources.probes.watch(cluster, self._dialler.get)),
        ]
        await self._listen(cluster)
        self._lease_expiry.has_open_ports = True
        if self.replica.ended.is_set():
            return
        if self.replica.storage.last_index <= LAST_FIRST_INDEX and self.node.membership.voters == (self.replica.id,):
            self.replica.tick()  # a new member that is alone elects itself now: test suites start one for each test
        identity = self._transport.identity
        fields = {"member": f"{identity.member_id:x}", "cluster": f"{identity.cluster_id:x}"}
        more = {"name": self._config.name, "compiled": self._sources.is_compiled}
        more |= {"version": __version__, "data_dir": str(self._data_dir)}
        log.info("member started", extra={"fields": {**fields, **more}})
        self._watching.append(asyncio.create_task(notify_when_ready(partial(self._become_ready, cluster))))
        self._watching.append(asyncio.create_task(serve_health(partial(self._check_health, cluster))))

    async def _become_ready(self, cluster: ClusterService) -> None:
        """Raises ClusterError without a quorum."""
        await cluster.check_linearizable()
        self._events.begin()
        await self._publication.wait()
        membership = self.node.membership
        if len(self._config.initial_cluster) > 1 and len(membership.members) == 1 and not membership.removed:
            log.warning(
                "--initial-cluster is ignored, because the data directory already contains a single-member cluster."
                " Add the other members with `etcdpyctl member add`"
            )
        self._events.ready()

    async def _check_health(self, cluster: ClusterService) -> None:
        """For all probes, each of which has its own timeout. Raises ClusterError without a quorum."""
        await cluster.check_linearizable()
        await self._publication.wait()

    async def _listen(self, cluster: ClusterService) -> None:
        config = self._config
        others = Peers(
            self._transport.stats, partial(peer_handler, self._transport), self._dialler.get, self._rejoin_api.routes
        )
        self._ports = clients, peers, metrics = open_ports(
            config,
            cluster,
            self._state_machine,
            others,
            self._sources,
            self.replica.committed_log,
            partial(self._check_health, cluster),
        )
        for url in config.listen_peer_urls:
            await self._acceptor.listen(url, peers.protocol, self._tls.peers, limit_for_peers())
        if self._initial_check.holds_clients:
            log.info("starting initial corruption check")
            await self._acceptor.start()
        while self._initial_check.holds_clients:
            if self.replica.ended.is_set():
                return
            await asyncio.sleep(POLL_SECONDS)
        for url in config.listen_client_urls:
            protocol = clients.http if clients.http and url in config.listen_client_http_urls else clients.protocol
            await self._acceptor.listen(url, protocol, self._tls.clients, limit_for_clients())
            log.info("listening for clients", extra={"fields": {"url": str(url)}})
        for url in config.listen_metrics_urls:
            await self._acceptor.listen(
                url, metrics.protocol, self._tls.metrics, limit_for_clients(), reserve_for_probes()
            )
            log.info("listening for metrics", extra={"fields": {"url": str(url)}})
        await self._acceptor.start()

    def end(self, number: signal.Signals, ends_process: bool = False) -> None:
        """Handles SIGTERM and SIGINT, in the middle of whatever the event loop does."""
        self._is_signalled = True
        log.info("member is stopping", extra={"fields": {"signal": number.name}})
        self._begin_stop()
        if ends_process:
            self.enforce_deadline(number.name)
        asyncio.get_running_loop().call_soon_threadsafe(self.replica.ended.set)

    def enforce_deadline(self, cause: str) -> None:
        """Ends the whole process if the stop takes too long. The first `cause` is logged then. A damaged member is
        never ended, however long its event loop is blocked: its memory may have the only copy."""
        deadline = self._begin_stop()
        if not self.replica.disk.status.damage:
            deadline.enforce(cause)

    async def run_until_stopped(self) -> int:
        """Returns the exit code after SIGTERM, SIGINT or removal. Raises the error that ended the replica's work."""
        await self.replica.wait()
        return 0

    def _begin_stop(self) -> StopDeadline:
        self._deadline = self._deadline or StopDeadline()
        return self._deadline

    async def stop(self) -> None:
        is_planned = self._is_signalled or not self.replica.ended.is_set()
        deadline = self._begin_stop()
        for task in self._watching:
            task.cancel()
        if self.replica.removed:  # it gets no more entries, so its requests would wait in vain
            self.node.stop()
        # Without leases to renew, a port that closes at once is better: the clients go elsewhere sooner.
        if is_planned and len(self._state_machine.v3.store.keys.leases) and not self.node.stopping:
            for listener in self._ports:
                if listener.serve_on is not None:
                    await listener.serve_on(deadline)
        self._acceptor.close()
        self._lease_expiry.has_open_ports = False
        for listener in self._ports:
            if listener.drain is not None:
                await listener.drain(deadline)
        await self.replica.stop(deadline.seconds(AFTER_REPLICA), deadline.lift)
        self._events.expiries.flush()
        await asyncio.gather(*[listener.close(deadline) for listener in self._ports])
