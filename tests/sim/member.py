"""One member: the real `Replica` with a simulated disk, network and clock.

Its work is a coroutine that waits only for the disk. The simulator runs it with `send(None)`. So it can stop or pause
the member at every await, and the simulated disk can crash it at every call.
"""

from __future__ import annotations

import contextlib
import errno
from collections.abc import Callable, Coroutine, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from random import Random
from types import coroutine
from typing import TYPE_CHECKING, Any
from unittest.mock import patch

from cluster.members.membership import Member, Membership
from cluster.node import ClusterNode
from cluster.process import forked
from cluster.process.runtime import Runtime
from cluster.proposals import Proposals
from cluster.replica import Replica
from cluster.start.bootstrap import InitialCluster, create_first_member, create_joining_member
from cluster.storage.directory_file import Directory, directory_path, write_directory
from cluster.storage.durable import OpenedStorage, StorageConfig, open_storage
from cluster.storage.failures import DataCorrupt, DiskFull, StorageFailed
from cluster.storage.snapshot_format import CorruptSnapshot
from cluster.transport.introduction import DataCheck
from cluster.transport.transport import TransportListener
from etcdpy.server.member.ticks import add_corruption_checks, add_regular_work
from etcdpy.server.snapshot_rows import SnapshotFormatError
from etcdpy.server.v2.service import Service
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.renewals import Renewals
from etcdpy.server.v3.state_machine import VersionedStateMachine
from raft.errors import Compacted
from raft.messages import Entry, Message, Role
from tests.support.disk import PowerCut, SimDisk

from .clock import MemberClock
from .durable import DurableLog
from .releases import NEW, OLD, as_old_release, since
from .syncer import SimSyncer
from .watched import (
    WatchedApplier,
    WatchedClock,
    WatchedClockFile,
    WatchedNode,
    WatchedPromotion,
    WatchedRawNode,
    WatchedStateMachine,
)

if TYPE_CHECKING:
    from .world import World

WAL_DIR, SNAP_DIR = "/member/wal", "/member/snap"
MILLISECOND = 1_000_000
SECOND = 1000 * MILLISECOND
DIAL_TICKS = 10
BATCH_CHANCE = 0.2
DISK_FULL_PAUSE_NS = 100 * MILLISECOND

RUNNING, DOWN, REMOVED, LOST = "running", "down", "removed", "lost"
"""`lost` means that the member can't start because of damaged or lost files, and must be replaced."""


@dataclass(frozen=True)
class _Directory:
    """The part of a `DataDir` that `cluster.start.bootstrap` uses."""

    wal_dir: str = WAL_DIR
    snap_dir: str = SNAP_DIR


class DiskFullPause:
    """Yields its length. All other awaitables yield None."""

    def __await__(self) -> Generator[int, None, None]:
        yield DISK_FULL_PAUSE_NS


class SimTransport:
    """The `cluster.replica.ReplicaTransport` of a member, from one start to its end."""

    uses_certificates = False
    informs_removed = False
    data_check: DataCheck

    def __init__(self, member: SimMember) -> None:
        self._member: SimMember | None = member
        self._id = member.id
        self.peers: set[int] = set()
        self.removed: set[int] = set()

    def add_peer(self, member_id: int, urls: Sequence[str]) -> None:
        if member_id != self._id:
            self.peers.add(member_id)
            self.removed.discard(member_id)

    def remove_peer(self, member_id: int) -> None:
        self.peers.discard(member_id)
        self.removed.add(member_id)

    def ask_members(self, member: Member, answered: Callable[[Membership | None], None]) -> None:
        if self._member is not None:
            self._member.world.network.ask_members(self._member, member.id, answered)

    def start(self, listener: TransportListener) -> None:
        """Does nothing, because the network calls the member directly."""

    async def stop(self) -> None:
        raise AssertionError("simulated members are stopped by `SimMember.crash` and `retire`")

    def active_since(self, member_id: int) -> float | None:
        """A peer counts as connected while it runs and the link to it works."""
        member = self._member
        if member is None or member_id not in self.peers or member.world.network.reached(self._id, member_id) is None:
            return None
        return 0.0

    def version_of(self, member_id: int) -> str | None:
        if self._member is None or self._member.world.network.reached(member_id, self._id) is None:
            return None
        other = self._member.world.members.get(member_id)
        return other.program if other is not None and other.state == RUNNING else None

    def cut(self) -> None:
        self._member = None

    def send(self, messages: Iterable[Message]) -> None:
        member = self._member
        if member is None:
            return
        for message in messages:
            if member.program == OLD:
                message = as_old_release(message)
            member.world.watch.sending(member, message)
            if message.to in self.peers:
                member.world.network.send(member, message)


class SimMember:
    """`life` counts the starts of the member. In the first `old_lives`, it runs the previous release. `_boot` creates
    all objects for one life, and `_die` removes them.

    `disk_is_read` means that `durable` has the content from before the damage to the disk. `last_handed` has the
    entries of the last save, and `clock_saving` the numbers that may be in the clock file. `rotten` is also set
    if the member `has_lost_data`: its disk was emptied, or replaced by an older copy.
    """

    replica: Replica
    files: OpenedStorage
    store: Store
    v3: VersionedStateMachine
    service: Service
    renewals: Renewals
    transport: SimTransport
    # Set by the watched parts of the replica
    raw: WatchedRawNode
    applier: WatchedApplier
    membership: Membership
    proposals: Proposals
    cluster_clock: WatchedClock

    def __init__(self, world: World, member: Member, short: str, clock: MemberClock) -> None:
        self.world = world
        self.id = member.id
        self.name = member.name
        self.peer_urls = member.peer_urls
        self.short = short
        self.clock = clock
        self.random = Random(f"{world.seed}/member/{short}")
        self.disk = SimDisk(Random(f"{world.seed}/disk/{short}"))
        self.disk.on_sync = self.synced
        self.durable = DurableLog(self.disk, WAL_DIR, SNAP_DIR)
        self.state = DOWN
        self.life = 0
        self.paused_until = self.frozen_until = 0
        self._is_in_turn = False
        self.rotten = self.disk_is_read = self.has_lost_data = False
        self._create: Callable[[], None]
        self.last_handed: Sequence[Entry] = ()
        self.clock_saving: list[int] = [0]
        self.disk_delay_ns = 1
        self.old_lives = 0
        self.program = NEW
        self._work: Coroutine[Any, Any, None] | None = None
        self._receiving: list[Any] = []

    def __str__(self) -> str:
        return self.short

    @property
    def node(self) -> ClusterNode:
        return self.replica.node

    @property
    def cluster_version(self) -> str:
        return str(self.applier._version.current)

    # Files of a new member

    def create_first(self, initial: InitialCluster) -> None:
        def create() -> None:
            create_first_member(self.disk, _Directory(), initial, self._empty_state())

        self._create = create
        create()
        if self.world.plan.is_upgrade:  # the old release has founded the cluster
            write_directory(self.disk, directory_path(SNAP_DIR), Directory())

    def create_joining(self, initial: InitialCluster, cluster: Membership) -> None:
        def create() -> None:
            create_joining_member(self.disk, _Directory(), initial, cluster, self._empty_state())

        self._create = create
        create()

    def lose_data(self, older_copy: SimDisk | None) -> None:
        """Replaces the disk of a stopped member. Without a copy, it creates its files again as at its first start."""
        self.rotten = self.has_lost_data = True
        self.disk = older_copy or SimDisk(Random(f"{self.world.seed}/new disk/{self}"))
        if older_copy is None:
            self._create()
        self.disk.on_sync = self.synced
        self.durable = DurableLog(self.disk, WAL_DIR, SNAP_DIR)
        self.last_handed = ()

    def stop_if_lost(self) -> None:
        """Ends the process if a peer has told it that it has lost data."""
        if self.state == RUNNING and (lost := self.transport.data_check.error) is not None:
            self.world.trace(f"{self} has lost data and stops")
            self._die()
            self._be_lost(lost)

    def _empty_state(self) -> Iterable[bytes]:
        return EtcdStateMachine(Store()).dump()

    # Start and end

    def start(self) -> None:
        if self.state != DOWN:
            return
        try:
            self._boot_as_the_server_does()
        except PowerCut:
            self.crash(power=True)
        except (StorageFailed, DiskFull, OSError) as failure:
            self.world.trace(f"{self} cannot start: {type(failure).__name__}")
            self.crash(power=False)
        except DataCorrupt as damage:
            self.world.trace(f"{self} refuses to start: {type(damage).__name__}")
            self._die()
            self._be_lost(damage)
        else:
            self.world.started(self)

    def _be_lost(self, damage: DataCorrupt) -> None:
        if not self.rotten:
            self.world.fail("no damage without a cause", f"{self}: {damage}")
        self.disk.kill_process()
        self.state = LOST

    def synced(self) -> None:
        if self.state == RUNNING:
            self.world.watch.read_disk(self)

    def changes_in_log(self, first: int, last: int) -> list[Entry]:
        """The membership changes among these entries, for invariants. Their reading is no moment for a power cut."""
        log, found = self.raw._raft.log, []
        crash_in, self.disk.crash_in = self.disk.crash_in, None
        for index in range(max(first, log.first_index), last + 1):
            with contextlib.suppress(*((Compacted, DataCorrupt) if self.rotten else ())):
                found += log.entries(index, index + 1, 1)
        self.disk.crash_in = crash_in
        return [entry for entry in found if entry.type]

    def read_disk_again(self) -> None:
        """Reads the disk from the beginning. This is necessary after a power cut and after a restart."""
        self.durable.reset()
        self.durable.advance()

    def _boot_as_the_server_does(self) -> None:
        try:
            self._boot(hopeful=True)
        except (CorruptSnapshot, SnapshotFormatError):
            self.world.trace(f"{self} starts again, with the full check")
            self.state, self.disk_is_read = DOWN, True
            self.disk.kill_process()
            self._boot(hopeful=False)

    def _boot(self, *, hopeful: bool) -> None:
        world, plan = self.world, self.world.plan
        if not self.disk_is_read:
            self.read_disk_again()
        self.disk_is_read = False
        files = open_storage(
            self.disk,
            WAL_DIR,
            SNAP_DIR,
            SimSyncer(self),
            DiskFullPause,
            StorageConfig(plan.segment_bytes, 2, 3, plan.catch_up_entries, memory_bytes=plan.log_memory_bytes),
            hopeful=hopeful,
        )
        world.watch.recovered(self, files.storage)
        self.files = files._replace(clock_file=WatchedClockFile(self, "/member/clock"))
        self.store = Store(history_capacity=plan.history_capacity)
        self.transport = SimTransport(self)
        self.state = RUNNING
        self.program = OLD if self.life < self.old_lives else NEW
        self.life += 1
        self.ticks = 0
        runs = files.directory_file.saved.runs
        machine = WatchedStateMachine(self, self.store)
        self.v3 = machine.v3
        with self._watched_parts():
            self.replica = Replica(
                self.files,
                machine,
                self.transport,
                self._runtime(),
                plan.replica_config._replace(
                    version=self.program, since=since, compares_histories=True, client_urls=(f"http://{self}:2379",)
                ),
            )
        self.has_stored_run = files.directory_file.saved.runs != runs
        add_regular_work(self.replica, machine, plan.config, self._runtime(), self._start_steps)
        self.service = Service(self.node, self.store)
        election_seconds = plan.config.election_timeout_ms / 1000
        self.renewals = Renewals(self.node, self.v3.store, lambda login, id: None, self._call_later, election_seconds)
        add_corruption_checks(self.replica, machine, plan.config, self._runtime())
        self.replica.connect()

    def _start_steps(self, steps: Iterator[None], done: Callable[[None], object]) -> None:
        """Stands in for the scheduler: other events may come between any two steps."""
        if next(steps, True):
            done(None)
        else:
            self._runtime().call_later(0, lambda: self._start_steps(steps, done))

    def _watched_parts(self) -> Any:
        """Replaces some parts of the replica by those that report to the watch."""
        return patch.multiple(
            "cluster.replica",
            RawNode=partial(WatchedRawNode, self),
            Applier=partial(WatchedApplier, self),
            ClusterNode=partial(WatchedNode, self),
            ClusterClock=partial(WatchedClock, self),
            Promotion=partial(WatchedPromotion, self),
        )

    def _runtime(self) -> Runtime:
        return Runtime(
            monotonic=self._monotonic,
            monotonic_ns=lambda: self.clock.monotonic_ns(self.world.now),
            wall_ns=lambda: self.clock.wall_ns(self.world.now),
            random=self.random,
            call_later=self._call_later,
            create_task=self._create_task,
            run_in_child=forked.run_in_child,  # never used: the state machine can be frozen
            with_pauses=iter,
            in_thread=self._in_thread,
            sleep=_later,
        )

    def _monotonic(self) -> float:
        return self.clock.monotonic_ns(self.world.now) / SECOND

    def crash(self, *, power: bool) -> None:
        """Ends the process immediately. With `power`, ends the whole machine."""
        if self.state in (REMOVED, LOST):
            return
        self._die()
        self.state = DOWN
        if power:
            self.disk.cut_power()
        else:
            self.disk.kill_process()

    def close(self) -> None:
        """Closes an unfinished coroutine at the end of the simulation."""
        if self._work is not None:
            self._work.close()

    def retire(self) -> None:
        """Stops a member that knows that it was removed."""
        if self.state == RUNNING:
            self.world.watch.retiring(self)
            self._die()
            self.state = REMOVED

    def _die(self) -> None:
        if self.state != RUNNING:
            return
        self.state = DOWN
        self.frozen_until = 0
        self.transport.cut()
        if hasattr(self, "replica"):
            with contextlib.suppress(ValueError):  # still running
                self.node.saves.abandon()
        work, self._work = self._work, None
        if work is not None:
            with contextlib.suppress(ValueError):  # the member crashed within this work, which is still running
                work.close()
        self.world.died(self)

    # Work

    @property
    def is_leader(self) -> bool:
        return self.state == RUNNING and self.raw.role == Role.LEADER

    @property
    def is_frozen(self) -> bool:
        return self.frozen_until > self.world.now

    def wake(self) -> None:
        """Starts the work, or runs a turn during its save. Some inputs wait for the next turn, to form a batch."""
        if self.state != RUNNING or self._is_in_turn:
            return
        if self._work is None:
            self._work = self.node.work()
            self._drive()
        elif self.is_frozen or self.random.random() > BATCH_CHANCE:
            self._run(self.node.turn)

    def _drive(self) -> None:
        self._run(self._work_until_await)

    def _work_until_await(self) -> None:
        wait = self._work.send(None)
        delay = self.world.disk_delay(self) if wait is None else wait
        self.world.after(delay, "disk", self, self._resume, self.life)

    def _run(self, step: Callable[[], None]) -> None:
        self._is_in_turn = True
        try:
            step()
        except StopIteration:
            self._work = None
        except PowerCut:
            self.world.trace(f"{self} loses power in its work")
            self.world.crashed(self, power=True)
            return
        except (StorageFailed, DiskFull, DataCorrupt) as failure:
            self._exit(failure)
            return
        finally:
            self._is_in_turn = False
        self.world.watch.after_step(self)
        if self.replica.removed:
            self.world.after(1, "removed", self, self._stop_removed, self.life)

    def _resume(self, life: int) -> None:
        if self.life != life or self._work is None:
            return
        if self.is_frozen:
            self.world.after(self.frozen_until - self.world.now, "disk", self, self._resume, life)
        else:
            self._drive()

    def _call_later(self, seconds: float, action: Callable[[], None]) -> _Later:
        later = _Later(action)
        delay_ns = self.clock.true_duration_ns(int(seconds * SECOND))
        self.world.after(delay_ns, "later", self, self._called, later, self.life)
        return later

    def _called(self, later: _Later, life: int) -> None:
        if self.life == life and self.state == RUNNING and later.action is not None:
            later.action()
            self.wake()

    def receive(self, message: Message) -> None:
        self.world.watch.receiving(self, message)
        self.replica.receive(as_old_release(message) if self.program == OLD else message)
        self.wake()

    def tick(self) -> None:
        self.ticks += 1
        self.guarded(self.replica.tick)
        if self.state == RUNNING and self.ticks % DIAL_TICKS == 0:
            self.world.network.dial(self)
        self.wake()

    def guarded(self, work: Callable[[], None]) -> None:
        """Runs other work that uses the disk, where the simulated machine may lose its power."""
        try:
            work()
        except PowerCut:
            self.world.trace(f"{self} loses power")
            self.world.crashed(self, power=True)
        except StorageFailed as failure:
            self._exit(failure)

    def _exit(self, failure: Exception) -> None:
        if isinstance(failure, DataCorrupt) and not self.rotten:
            self.world.fail("no damage without a cause", f"{self}: {failure}")
        self.world.trace(f"{self} stops: {type(failure).__name__}")
        self.world.crashed(self, power=False)

    def hear_of_removal(self, life: int) -> None:
        """Another member has told this one that it was removed."""
        if self.life == life and self.state == RUNNING:
            self.replica.report_removed()
            if self.replica.removed:
                self._stop_removed(life)

    def _stop_removed(self, life: int) -> None:
        if self.life == life and self.state == RUNNING:
            self.world.trace(f"{self} is removed and stops")
            self.retire()

    # Snapshots

    async def _in_thread(self, work: Callable[[], object]) -> None:
        """Other events come before the work, and after it."""
        await _later()
        if self.world.fails_snapshot(self):
            raise OSError(errno.EIO, "Input/output error")
        self.guarded(work)
        await _later()

    def _create_task(self, task: Coroutine[Any, Any, None]) -> Any:
        delay = max(self.world.disk_delay(self), (self.frozen_until - self.world.now) // 4)
        self.world.after(delay, "snapshot", self, self._drive_task, task, self.life)
        return task

    def _drive_task(self, task: Coroutine[Any, Any, None], life: int) -> None:
        if self.life != life or self.state != RUNNING:
            task.close()
            return
        try:
            self.guarded(partial(task.send, None))
        except StopIteration:
            return
        self._create_task(task)
        self.wake()


class _Later:
    def __init__(self, action: Callable[[], None]) -> None:
        self.action: Callable[[], None] | None = action

    def cancel(self) -> None:
        self.action = None


@coroutine
def _later(seconds: float = 0.0) -> Generator[None, None, None]:
    yield
