"""Decides when a member makes a checkpoint, and when its disk counts as full.

A checkpoint is a snapshot from memory, written without rests, with a new log file after it. Afterwards, a start needs
none of the earlier files. So the one operation frees space (`storage/space.py`), and replaces damaged or deleted files.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable
from functools import partial
from typing import Final

from cluster.applier import Applier
from cluster.errors import ClusterError, Stopped
from cluster.runtime import Runtime, Task
from cluster.snapshot_schedule import RETRY_SECONDS, SnapshotSchedule
from cluster.state_machine import StateMachine
from cluster.storage.durable import DurableStorage
from cluster.storage.failures import StorageFailed
from cluster.storage.retention import ONLY_NEWEST, WITH_FALLBACK, Keep
from cluster.storage.snapshot_files import SnapshotName, Snapshotter
from cluster.storage.snapshot_format import CorruptSnapshot
from cluster.storage.space import Space

log = logging.getLogger(__name__)

LOOK_SECONDS: Final = 0.5
ATTEMPTS_WITHOUT_FILES: Final = 3
"""A member exits if it can't write its deleted files again, because it would forget what it acknowledges."""

LAST_SECONDS: Final = 3.0
LAST_BYTES: Final = 1 << 30
"""The checkpoint at a stop is given up after this time, and not begun for a larger state, or with a fork."""

VERIFY_REST_FACTOR: Final = 10

_FEW_BYTES: Final = "disk full: enlarge the volume, or delete keys and compact"
_WRITE_REFUSED: Final = "disk full: check the free space, the inodes, the disk quota and the file size limit"

Done = Callable[[ClusterError | None], None]


class Checkpoints:
    """Call `check` after each `Ready`, and `tick` at each tick. `damage` describes a file that is not replaced yet.
    While `is_full`, the state must not grow. `made` and `damages` count since the start."""

    def __init__(
        self,
        storage: DurableStorage,
        files: Snapshotter,
        snapshots: SnapshotSchedule,
        applier: Applier,
        state_machine: StateMachine,
        runtime: Runtime,
        on_repaired: Callable[[], None],
    ) -> None:
        self.made = self.damages = 0
        self.damage: str | None = None
        self.is_full = False
        self._storage = storage
        self._files = files
        self._snapshots = snapshots
        self._applier = applier
        self._dump_bytes: Callable[[], int] = getattr(state_machine, "dump_bytes", lambda: storage.snapshot_bytes)
        self._has_estimate = hasattr(state_machine, "dump_bytes")
        self._missed_bytes = 0  # by the estimate for the last checkpoint
        self._must_fork = not hasattr(state_machine, "freeze")
        self._runtime = runtime
        self._on_repaired = on_repaired
        self._replayed_at = max(storage.initial_state()[0].commit, 1)
        self._space = self._measure()  # while it `limits_log`, the space before that
        self._appended_before = 0
        self._asked: list[Done] = []
        self._is_running = self._is_shedding = self._is_stopped = self._must_decide = False
        self._failures = 0
        self._chore: Task | None = None
        self._shed_at_index = self._made_at_index = self._last_resort_index = -1
        self._look_at = self._retry_at = self._verify_at = self._last_resort_at = 0.0

    @property
    def refuses_growth(self) -> bool:
        return self.is_full or (self.damage is not None and self._failures > 0)

    @property
    def _log_growth(self) -> int:
        return self._storage.appended_bytes - self._appended_before

    @property
    def limits_log(self) -> bool:
        return self._is_shedding or self._snapshots.is_writing

    def log_room(self) -> int:
        """While it `limits_log`: how many bytes the log may take now, so that the next snapshot still fits."""
        return self._space.log_allowance(0 if self._is_shedding else self._snapshots.written_bytes) - self._log_growth

    def ask(self, done: Done) -> None:
        """`done` gets None when a checkpoint of the present state has replaced the old files, or a `ClusterError`."""
        if self._is_stopped:
            done(Stopped())
        elif not self._applier.applied_index:  # a new member has nothing to write yet
            done(None)
        else:
            self._asked.append(done)
            self._decide()

    def tick(self) -> None:
        """Raises StorageFailed if the member must stop."""
        self._storage.raise_failure()
        missing, now = self._storage.missing, self._runtime.monotonic()
        if missing and (self._failures >= ATTEMPTS_WITHOUT_FILES or not self._applier.applied_index):
            raise StorageFailed(missing, 0, "the file is gone, and the member could not write it again")
        if now >= self._look_at:
            self._look_at = now + LOOK_SECONDS
            self._storage.look_soon()
        self._decide()

    def check(self) -> None:
        self._storage.applied_index = self._applier.applied_index
        if self._must_decide or self._storage.free is not self._space.free:
            self._decide()
        if self._space.fits and self.damage is None and self._chore is None:
            self._snapshots.check()

    def _measure(self) -> Space:
        snapshot, log_bytes = self._storage.snapshot_bytes, self._storage.log_bytes
        expected = min(self._dump_bytes() + self._missed_bytes, snapshot + log_bytes)
        return Space(self._storage.free, snapshot, log_bytes, expected)

    def _decide(self) -> None:
        self._must_decide = False
        if not self._is_running:
            self._note_damage()
        if self._snapshots.is_writing:
            self._set_full(self._space.is_used_up_by(self._space.log + self._log_growth))
            if self.damage or self._asked or self._space.is_short:
                self._snapshots.hurry()
            return
        if self._is_shedding:
            self._set_full(self.is_full)
            return
        self._space, self._appended_before = self._measure(), self._storage.appended_bytes
        must_shed = self._space.is_short and self._shed_at_index != self._storage.last_snapshot.index
        self._set_full(self._space.is_exhausted if must_shed and not self.is_full else self._space.is_full)
        if self._chore is not None:
            return
        if must_shed:
            self._is_shedding = True
            self._chore = self._runtime.create_task(self._shed())
        elif self._applier.applied_index >= self._replayed_at and (reason := self._reason()):
            self._begin(reason)

    def _note_damage(self) -> None:
        missing = self._storage.missing
        damage = f"{missing}: the file is gone or cut short" if missing else self._storage.damage
        if damage and self.damage is None:
            self.damages += 1
            self._failures, self._retry_at = 0, 0.0
            log.error("damaged file; the member writes its data again from memory", extra={"fields": {"file": damage}})
        self.damage = damage

    def _set_full(self, is_short: bool) -> None:
        is_full = is_short or not self._storage.has_room
        if is_full and not self.is_full:
            fields = {"free_bytes": min(self._storage.free), "snapshot_bytes": self._space.next}
            log.error(_FEW_BYTES if is_short else _WRITE_REFUSED, extra={"fields": fields})
        elif self.is_full and not is_full:
            log.warning("the disk has free space again")
        self.is_full = is_full
        if not is_full:
            self._last_resort_at, self._last_resort_index = 0.0, -1

    # The checkpoint

    def _reason(self) -> str:
        now, applied = self._runtime.monotonic(), self._applier.applied_index
        if now >= self._retry_at:
            if self.damage:
                return "damage"
            # The size of the next snapshot is only an estimate, so a full disk is worth an attempt now and then.
            may_have_shrunk = now >= self._last_resort_at and applied > self._last_resort_index
            is_last_resort = self.is_full and may_have_shrunk and self._space.has_long_log
            if (self._space.wants_checkpoint or is_last_resort) and applied > self._made_at_index:
                return "space"
        return "request" if self._asked else ""

    def _begin(self, reason: str) -> None:
        self._must_decide = self._applier.is_within_entry
        if self._must_decide:
            return
        asked, self._asked = self._asked, []
        self._is_running = True
        self._last_resort_index = self._applier.applied_index
        keep = self._keep()
        self._snapshots.checkpoint(keep, partial(self._ended, reason, keep, self._dump_bytes(), asked))

    def _keep(self) -> Keep:
        """Who has asked for more files than usual keeps them while there is room."""
        wanted, usual = self._storage.keep, Keep()
        if self._space.is_short:
            return ONLY_NEWEST
        if self._is_stopped and not self.damage:
            return wanted
        return ONLY_NEWEST._replace(
            snapshots=wanted.snapshots if wanted.snapshots > usual.snapshots else 1,
            segments=wanted.segments if wanted.segments > usual.segments else 1,
        )

    def _ended(
        self, reason: str, keep: Keep, expected_bytes: int, asked: list[Done], failure: ClusterError | None
    ) -> None:
        self._is_running, self._must_decide = False, True
        self._last_resort_at = self._runtime.monotonic() + RETRY_SECONDS
        if failure is None:
            self.made += 1
            self._made_at_index = self._storage.last_snapshot.index
            if keep == ONLY_NEWEST:
                self._shed_at_index = self._made_at_index
            if self._has_estimate:
                self._missed_bytes = max(self._storage.snapshot_bytes - expected_bytes, 0)
            log.info("checkpoint made", extra={"fields": {"reason": reason}})
            if self.damage is not None:
                self._on_repaired()
            self._failures, self.damage = 0, None
        else:
            self._retry_at = self._runtime.monotonic() + min(LOOK_SECONDS * 2 ** min(self._failures, 8), RETRY_SECONDS)
            self._failures += 1
        for done in asked:
            done(failure)

    # Files that exist already

    async def _shed(self) -> None:
        """Deletes surplus files. The second newest snapshot is the last good one unless the newest is whole."""
        index = self._storage.last_snapshot.index
        try:
            await self._storage.drop_now(WITH_FALLBACK)
            if self._measure().is_short and await self._is_whole():
                await self._storage.drop_now(ONLY_NEWEST)
        finally:
            self._chore, self._must_decide, self._shed_at_index = None, True, index
            self._is_shedding = False

    def doubt_snapshot(self) -> None:
        """Call this if a peer has not taken the snapshot. Only this member can tell whether its file is the reason."""
        if self._chore is None and not self._is_stopped and self._runtime.monotonic() >= self._verify_at:
            self._chore = self._runtime.create_task(self._verify())

    async def _verify(self) -> None:
        begun = self._runtime.monotonic()
        try:
            await self._is_whole()
        finally:
            now = self._runtime.monotonic()
            self._chore, self._verify_at = None, now + max(VERIFY_REST_FACTOR * (now - begun), LOOK_SECONDS)

    async def _is_whole(self) -> bool:
        newest = self._storage.last_snapshot
        try:
            await self._runtime.in_thread(partial(self._files.check, SnapshotName.of(newest)))
        except CorruptSnapshot as damage:
            if newest is self._storage.last_snapshot:
                self._storage.report(damage)
            return False
        except OSError:
            return False
        return True

    async def stop(
        self, *, with_checkpoint: bool, end: float = math.inf, on_damage: Callable[[], object] = bool
    ) -> None:
        """Call this when the node has ended. A checkpoint makes the next start quick, and the log dispensable. It
        is given up at `end`, a time of the runtime's clock, unless there is damage: then `on_damage` is called."""
        self._is_stopped = True
        if self._chore is not None:
            self._chore.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._chore
        await self._snapshots.stop()
        if with_checkpoint and not self._applier.is_within_entry:
            await self._make_last(end, on_damage)
        for done in self._asked:
            done(Stopped())

    async def _make_last(self, end: float, on_damage: Callable[[], object]) -> None:
        """With damaged files, it takes as long as it needs: the memory has the only copy."""
        end = min(end, self._runtime.monotonic() + LAST_SECONDS)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LAST_SECONDS) as limit:  # also after `end`, because it may find damage
                await self._storage.look()
                self._note_damage()
                self._space = self._measure()
                is_new = self._applier.applied_index > self._storage.last_snapshot.index
                if self.damage:
                    on_damage()
                    limit.reschedule(None)
                elif self._must_fork or not (is_new and self._space.fits and self._space.next <= LAST_BYTES):
                    return
                else:
                    limit.reschedule(end)
                ended = asyncio.Event()
                self._asked.append(lambda _: ended.set())
                self._begin("stop")
                await ended.wait()
        await self._snapshots.stop()
