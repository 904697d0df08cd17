"""The one owner of a member's disk: it collects the facts, has `disk_plan.py` decide, gives the step to
`disk_executor.py`, and publishes the status. `DESIGN.md` draws the states."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from typing import Final

from cluster.applier import Applier
from cluster.disk import disk_plan
from cluster.disk.disk_executor import DiskExecutor
from cluster.disk.disk_plan import Check, Facts, History, Outcome, Running, Snapshot, Step
from cluster.disk.disk_status import DiskStatus, Reason
from cluster.errors import ClusterError, Stopped
from cluster.members.membership import Membership
from cluster.process.logs import get_logger
from cluster.process.runtime import Runtime
from cluster.state_machine import StateMachine
from cluster.storage.durable import DurableStorage
from cluster.storage.failures import StorageFailed
from cluster.storage.space import Space

log = get_logger(__name__)

LOOK_SECONDS: Final = 0.5

OFFER_SECONDS: Final = 15.0
"""A snapshot that the leader has not offered again for so long is no longer needed."""

LAST_SECONDS: Final = 3.0
"""The checkpoint at a stop is given up after this time."""

ENTRY_BYTES: Final = 512
"""What an entry counts besides its data: the disk space of its record, and the time to read it at a start."""

_REFUSING: Final = {
    Reason.LOW_SPACE: "disk full: enlarge the volume, or delete keys and compact",
    Reason.WRITE_FAILED: "disk full: check the free space, the inodes, the disk quota and the file size limit",
    Reason.REPAIR_FAILED: "writes that add data are refused until a checkpoint has replaced the damaged file",
    # Members tell each other only that they can't write, not why.
    Reason.PEERS_FULL: "disk full on other members, or damaged, so writes that add data are refused: see their logs",
}

Done = Callable[[ClusterError | None], None]


class DiskManager:
    """Call `after_ready` after each `Ready` that has changed the state, and `tick` at each tick. `made` counts the
    checkpoints since the start, and `damages` the damaged files."""

    def __init__(
        self,
        *,
        storage: DurableStorage,
        executor: DiskExecutor,
        applier: Applier,
        state_machine: StateMachine,
        membership: Membership,
        runtime: Runtime,
        snapshot_count: int,
        history: History,
        full_peers: Callable[[], frozenset[int]],
        pending_save_seconds: Callable[[], float] = float,
        on_status: Callable[[DiskStatus], None],
        on_repaired: Callable[[], None],
    ) -> None:
        self.status = DiskStatus()
        self.made = self.damages = 0
        self._storage = storage
        self._executor = executor
        self._applier = applier
        self._dump_bytes: Callable[[], int | None] = getattr(state_machine, "dump_bytes", lambda: None)
        self._must_fork = not hasattr(state_machine, "freeze") and runtime.run_in_child is not None
        self._membership = membership
        self._runtime = runtime
        self._snapshot_count = snapshot_count
        self._full_peers = full_peers
        self._pending_save_seconds = pending_save_seconds
        self._on_status = on_status
        self._on_repaired = on_repaired
        self._replayed_index = max(storage.initial_state()[0].commit, 1)
        self._history = history
        self._running: Running | None = None
        self._damage: str | None = None
        self._suspect_index = -1  # of a snapshot that a peer has not taken
        self._waiting: list[Done] = []  # for a checkpoint that has not begun
        self._served: list[Done] = []  # by the one that runs
        self._is_stopping = False
        self._incoming_bytes, self._offered_at, self._is_receiving = 0, 0.0, False
        self._look_at = 0.0
        self._planned_free = storage.free
        self._plan_at_commands: float = 0

    # Inputs

    def ask(self, done: Done) -> None:
        """`done` gets None when a checkpoint of the present state has replaced the old files, or a `ClusterError`."""
        if self._is_stopping:
            done(Stopped())
        elif not self._applier.applied_index:  # a new member has nothing to write yet
            done(None)
        else:
            self._waiting.append(done)
            self._update()

    def suspect_snapshot(self) -> None:
        """Call this if a peer has not taken the snapshot."""
        self._suspect_index = self._storage.last_snapshot.index

    def admit_snapshot(self, size: int) -> int:
        """See `cluster.transport.snapshots.SnapshotRoom`."""
        self._incoming_bytes, self._offered_at = size, self._runtime.monotonic()
        missing = disk_plan.missing_bytes(self._update())
        self._is_receiving = not missing
        return missing

    def snapshot_ended(self, *, lacked_space: bool) -> None:
        self._is_receiving, self._offered_at = False, self._runtime.monotonic()
        if lacked_space:
            self._history = disk_plan.after_overflow(self._history)
        else:
            self._incoming_bytes = 0

    def tick(self) -> None:
        """Raises StorageFailed if the member must stop."""
        storage, now = self._storage, self._runtime.monotonic()
        storage.raise_failure()
        if now >= self._offered_at + OFFER_SECONDS and not self._is_receiving:
            self._incoming_bytes = 0
        if now >= self._look_at:
            self._look_at = now + LOOK_SECONDS
            storage.look_soon()
        if disk_plan.must_exit(self._update()):
            raise StorageFailed(storage.missing or "", 0, "the file is gone, and the member could not write it again")
        storage.prepare_room()

    def after_ready(self) -> None:
        """Plans only if something can't wait for the next tick: the number of commands for a snapshot is reached, or
        the storage has measured the free space, which it does for each MiB of the log."""
        applier = self._applier
        self._storage.applied_index = applier.applied_index
        if applier.applied_commands >= self._plan_at_commands or self._storage.free is not self._planned_free:
            self._update()

    # Planning

    def _update(self) -> Facts:
        self._note_damage()
        facts = self._facts()
        if facts.running is None:  # a step makes the free space swing
            self._storage.want_reserve(disk_plan.reserve_bytes(facts))
        if not self._is_stopping and (step := disk_plan.plan(facts)) is not None:
            self._begin(step, facts)
            facts = facts._replace(running=self._running, is_asked=bool(self._waiting))
        if disk_plan.must_hurry(facts):
            self._executor.hurry()
        self._publish(disk_plan.status_of(facts), facts.space)
        self._planned_free, due = facts.space.free, self._history.due_at_commands
        if facts.is_within_entry:  # a step may wait for the end of the entry
            self._plan_at_commands = 0
        else:
            self._plan_at_commands = due if facts.applied_commands < due else math.inf
        return facts

    def _facts(self) -> Facts:
        storage, applier, dump_bytes = self._storage, self._applier, self._dump_bytes()
        snapshot_bytes, log_bytes = storage.snapshot_bytes, storage.log_bytes
        estimate = (snapshot_bytes if dump_bytes is None else dump_bytes) + self._history.underestimate
        return Facts(
            space=Space(storage.free, snapshot_bytes, log_bytes, min(estimate, snapshot_bytes + log_bytes)),
            history=self._history,
            running=self._running,
            now=self._runtime.monotonic(),
            snapshot_count=self._snapshot_count,
            keep=storage.keep,
            pending_save_seconds=self._pending_save_seconds(),
            must_fork=self._must_fork,
            snapshot_index=storage.last_snapshot.index,
            appended_bytes=storage.appended_bytes,
            is_wal_full=not storage.has_room,
            is_space_corrected=storage.free_space.is_corrected,
            reserved_bytes=storage.free_space.reserved_bytes,
            was_full=self.status.is_full,
            damage=self._damage,
            is_missing=storage.missing is not None,
            applied_index=applier.applied_index,
            applied_commands=applier.applied_commands,
            applied_bytes=applier.applied_bytes + ENTRY_BYTES * applier.applied_entries,
            dump_bytes=dump_bytes,
            is_within_entry=applier.is_within_entry,
            is_replaying=applier.applied_index < self._replayed_index,
            is_asked=bool(self._waiting),
            is_snapshot_suspect=self._suspect_index == storage.last_snapshot.index,
            is_stopping=self._is_stopping,
            voters=self._membership.voters,
            full_peers=self._full_peers(),
            incoming_bytes=self._incoming_bytes,
            is_receiving=self._is_receiving,
        )

    def _note_damage(self) -> None:
        """Not during a checkpoint, which is in the middle of replacing the files."""
        if self._running is not None and _is_checkpoint(self._running.step):
            return
        missing = self._storage.missing
        damage = f"{missing}: the file is gone or cut short" if missing else self._storage.damage
        if damage and self._damage is None:
            self.damages += 1
            self._history = disk_plan.after_new_damage(self._history)
            log.error("damaged file; the member writes its data again from memory", extra={"fields": {"file": damage}})
        self._damage = damage

    def _publish(self, status: DiskStatus, space: Space) -> None:
        if not status.is_full:
            self._history = disk_plan.while_not_full(self._history)
        if status != self.status:
            _log_change(self.status, status, space)
            self.status = status
            self._on_status(status)

    # The running step

    def _begin(self, step: Step, facts: Facts) -> None:
        self._executor.begin(step, max(facts.space.next, facts.incoming_bytes), self._written, self._ended)
        self._running = Running(step, facts)
        if _is_checkpoint(step):
            self._served, self._waiting = self._waiting, []
        elif step is Check.VERIFY:
            self._suspect_index = -1

    def _written(self, size: int) -> None:
        assert self._running is not None
        self._running = self._running._replace(written_bytes=self._running.written_bytes + size)
        self._update()

    def _ended(self, outcome: Outcome, failure: ClusterError | None) -> None:
        running, served = self._running, self._served
        assert running is not None
        self._running, self._served = None, []
        self._history = disk_plan.remember(running, outcome, self._facts())
        if isinstance(running.step, Snapshot) and running.step.is_checkpoint and failure is None:
            self.made += 1
            log.info("checkpoint made", extra={"fields": {"reason": running.step.reason}})
            if self._damage is not None:
                self._damage = None
                self._on_repaired()
        for done in served:
            done(failure)
        self._update()

    # The stop

    async def cancel(self) -> None:
        """Call this when the node has ended. It ends the running step, and only `finish` begins another one."""
        self._is_stopping = True
        await self._executor.cancel()
        self._running, self._served, self._waiting = None, [], self._served + self._waiting

    async def finish(self, *, with_checkpoint: bool, end: float, on_damage: Callable[[], object]) -> None:
        """Call this after `cancel`. The last checkpoint is given up at `end`, a time of the runtime's clock. But with
        damage, `on_damage` is called, and it takes as long as it needs, because the memory has the only copy."""
        if with_checkpoint:
            with contextlib.suppress(TimeoutError):
                await self._make_last(min(end, self._runtime.monotonic() + LAST_SECONDS), on_damage)
            await self.cancel()
        for done in self._waiting:
            done(Stopped())

    async def _make_last(self, end: float, on_damage: Callable[[], object]) -> None:
        async with asyncio.timeout(LAST_SECONDS) as limit:  # also after `end`, because it may find damage
            await self._storage.look()
            facts = self._update()
            if (step := disk_plan.plan(facts)) is None:
                return
            if facts.damage:
                on_damage()
            limit.reschedule(None if facts.damage else end)
            if facts.is_missing:  # a state without `freeze` is written at once, and a stop makes no second attempt
                with contextlib.suppress(OSError, StorageFailed):  # the checkpoint meets it again, and logs it
                    await self._storage.recreate()
            ended = asyncio.Event()
            self._waiting.append(lambda _: ended.set())
            self._begin(step, facts)
            await ended.wait()


def _is_checkpoint(step: Step) -> bool:
    return isinstance(step, Snapshot) and step.is_checkpoint


def _log_change(old: DiskStatus, new: DiskStatus, space: Space) -> None:
    """A full disk gets one line, also if its reason changes, and one for a snapshot that it has no room for."""
    if new.missing_bytes and not old.missing_bytes:
        sizes = {"missing_bytes": new.missing_bytes, "free_bytes": space.free.snapshots}
        log.error("disk full: the leader's snapshot does not fit, so enlarge the volume", extra={"fields": sizes})
        return
    if new.reason is old.reason or (old.is_full and new.is_full):
        return
    if old.is_full:
        log.warning("the disk has free space again")
    elif old.reason is Reason.PEERS_FULL and new.reason is None:
        log.warning("enough other members have disk space again, so writes are accepted")
    if new.reason is Reason.PEERS_FULL:
        members = ",".join(f"{member:x}" for member in sorted(new.full_peers))
        log.error(_REFUSING[new.reason], extra={"fields": {"members": members}})
    elif new.reason is not None:
        sizes = {"free_bytes": min(space.free), "snapshot_bytes": space.next}
        log.error(_REFUSING[new.reason], extra={"fields": sizes})
