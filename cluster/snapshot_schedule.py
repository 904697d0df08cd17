"""Decides when to create a snapshot, and has it written.

A snapshot writes the whole state. So that a command costs the same in a large state as in a small one, the log must
first have grown in proportion to the last snapshot (Raft thesis, section 5.1.2). If the next one would be larger,
it waits up to a quarter longer. So it tends to come just after a compaction, when the state is smallest.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from functools import partial

from cluster.applier import Applier
from cluster.errors import CheckpointFailed, ClusterError, Stopped
from cluster.forked import ChildFailed
from cluster.runtime import Runtime, Task
from cluster.snapshot_writing import write_in_steps
from cluster.state_machine import FrozenState, StateMachine
from cluster.storage.durable import DurableStorage, cheaper_log_bytes
from cluster.storage.retention import Keep
from cluster.storage.snapshot_files import Snapshotter
from raft.messages import ConfState, Snapshot

log = logging.getLogger(__name__)

MAX_LOG_BYTES = 96 << 20
"""With more bytes in the log since the last snapshot, a new one is due, also after few commands."""

ENTRY_BYTES = 512
"""What an entry counts besides its data: the disk space of its record, and the time to read it at a start."""

USUAL_COUNT = 10_000
"""etcd's lowest default for `snapshot_count`, and what kubeadm sets. Who asks for fewer gets them at any cost."""

RETRY_SECONDS = 30.0

Work = Callable[[], Awaitable[None]]
Done = Callable[[ClusterError | None], None]


def head_start(member_id: int, conf_state: ConfState, snapshot_count: int) -> int:
    """The number of commands by which the first snapshot of a member is earlier than `snapshot_count`.

    All members apply the same commands. Without this, they would always create their snapshots at the same time.
    """
    members = conf_state.voters + conf_state.learners
    rank = sum(member < member_id for member in members)
    return snapshot_count * rank // max(len(members), rank + 1)


class SnapshotSchedule:
    """Call `check` after each `Ready`. `written_bytes` is the progress of the present snapshot, unless a child
    writes it."""

    def __init__(
        self,
        *,
        applier: Applier,
        state_machine: StateMachine,
        storage: DurableStorage,
        between_saves: Callable[[Callable[[], Awaitable[bool]]], Awaitable[bool]],
        files: Snapshotter,
        conf_state: Callable[[], ConfState],
        runtime: Runtime,
        snapshot_count: int,
        head_start: int = 0,
    ) -> None:
        """A snapshot is due after `snapshot_count` applied commands; the first one `head_start` commands earlier. That
        of a large state is later. `between_saves` runs a save of its own while the node makes none."""
        self._applier = applier
        self._state_machine = state_machine
        self._dump_bytes: Callable[[], int] = getattr(state_machine, "dump_bytes", lambda: 0)
        self._storage = storage
        self._between_saves = between_saves
        self._files = files
        self._conf_state = conf_state
        self._runtime = runtime
        self._snapshot_count = snapshot_count
        self._due_at_commands = snapshot_count - head_start
        self._last_log_bytes = self._log_bytes() - MAX_LOG_BYTES * head_start // max(snapshot_count, 1)
        self._not_before = 0.0
        self._writing: Task | None = None
        self._frozen: FrozenState | None = None
        self._child: Task | None = None
        self.written_bytes = 0
        self._hurries_at_log_bytes = 0

    def _log_bytes(self) -> int:
        return self._applier.applied_bytes + ENTRY_BYTES * self._applier.applied_entries

    @property
    def is_writing(self) -> bool:
        return self._writing is not None

    def check(self) -> None:
        can_begin = self._writing is None and not self._applier.is_within_entry
        if can_begin and self._is_due() and self._runtime.monotonic() >= self._not_before:
            self._hurries_at_log_bytes = self._log_bytes() + max(MAX_LOG_BYTES, self._storage.cheaper_log_bytes) // 4
            self._begin(self._make_usual, lambda failure: None)

    def checkpoint(self, keep: Keep, done: Done) -> None:
        """Begins one now. No snapshot must be under way, and the applier not within an entry."""
        self.hurry()
        self._begin(partial(self._make_checkpoint, keep), done)

    def hurry(self) -> None:
        """The present snapshot is finished without rests."""
        self._hurries_at_log_bytes = 0

    def _hurries(self) -> bool:
        return self._log_bytes() >= self._hurries_at_log_bytes

    def _is_due(self) -> bool:
        grown, least = self._log_bytes() - self._last_log_bytes, self._storage.cheaper_log_bytes
        if self._applier.applied_commands < self._due_at_commands:
            if grown < MAX_LOG_BYTES:
                return False
            least = max(least, MAX_LOG_BYTES)
        elif self._snapshot_count < USUAL_COUNT:
            return True
        return grown >= least and grown >= min(least + least // 4, cheaper_log_bytes(self._dump_bytes()))

    def _begin(self, make: Callable[[Snapshot, Work], Awaitable[None]], done: Done) -> None:
        applier, log_bytes = self._applier, self._log_bytes()
        self._due_at_commands = applier.applied_commands + self._snapshot_count
        self.written_bytes = 0
        snapshot = Snapshot(applier.applied_index, applier.applied_term, self._conf_state())
        try:
            write = self._writer(snapshot, applier.header())
        except OSError as failure:  # not enough memory or processes for a child
            done(self._try_again_later(snapshot, failure))
        else:
            making = partial(make, snapshot, write)
            self._writing = self._runtime.create_task(self._finish(snapshot, log_bytes, making, done))

    def _writer(self, snapshot: Snapshot, header: bytes) -> Work:
        """Takes the present state. The result writes it, or waits for the child that does."""
        runtime, files, dump = self._runtime, self._files, self._state_machine.dump
        freeze: Callable[[], FrozenState] | None = getattr(self._state_machine, "freeze", None)
        if freeze is not None:
            self._frozen = freeze()
            return partial(write_in_steps, files, snapshot, header, self._frozen, runtime, self._hurries, self._count)
        paced = iter if self._hurries() else runtime.with_pauses
        child = runtime.run_in_child(lambda: files.write(snapshot, header, paced(dump())))
        self._child = waiting = runtime.create_task(child)
        return lambda: waiting

    def _count(self, size: int) -> None:
        self.written_bytes += size

    async def _make_usual(self, snapshot: Snapshot, write: Work) -> None:
        await self._between_saves(partial(self._storage.mark, snapshot))
        await self._storage.make_way()
        await write()
        self._storage.adopt(snapshot)
        self._storage.drop(self._storage.keep)

    async def _make_checkpoint(self, keep: Keep, snapshot: Snapshot, write: Work) -> None:
        storage = self._storage
        await storage.recreate()
        has_new_log = await self._between_saves(partial(storage.mark, snapshot, restart=True))
        await write()
        storage.adopt(snapshot)
        await storage.drop_now(keep)
        if not has_new_log:
            raise OSError("the log could not begin a new file")
        if not keep.extras:
            storage.damage = None

    async def _finish(self, snapshot: Snapshot, log_bytes: int, make: Work, done: Done) -> None:
        result: ClusterError | None = Stopped()
        try:
            await make()
            self._last_log_bytes, result = log_bytes, None
            log.info("snapshot made", extra={"fields": {"raft_index": snapshot.index}})
        except ChildFailed as failure:
            self._files.discard(failure.pid)  # a killed child can't delete its own files
            result = self._try_again_later(snapshot, failure)
        except Exception as failure:  # a full disk, most likely. Otherwise, the next `check` would begin again at once.
            result = self._try_again_later(snapshot, failure)
        finally:
            self._release()
            done(result)

    def _release(self) -> None:
        if self._frozen is not None:
            self._frozen.close()
        if self._child is not None:
            self._child.cancel()
        self._writing = self._frozen = self._child = None

    def _try_again_later(self, snapshot: Snapshot, failure: Exception) -> ClusterError:
        """Plans another attempt. Until it succeeds, the log stays longer."""
        self._due_at_commands = 0
        self._not_before = self._runtime.monotonic() + RETRY_SECONDS
        reason = str(failure) or type(failure).__name__
        log.warning("snapshot failed", extra={"fields": {"raft_index": snapshot.index, "reason": reason}})
        self._storage.look_soon()  # its space is free again
        return CheckpointFailed(reason)

    async def stop(self) -> None:
        """Cancels an unfinished snapshot, because it could take a long time."""
        if self._writing is not None:
            self._writing.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._writing
            self._release()  # a task that is cancelled before its start runs no `finally`
