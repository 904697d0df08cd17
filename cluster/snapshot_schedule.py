"""Decides when to create a snapshot, and has it written.

A snapshot writes the whole state. So that a command costs the same in a large state as in a small one, the log must
first have grown in proportion to the last snapshot (Raft thesis, section 5.1.2).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Protocol

from cluster.applier import Applier
from cluster.forked import ChildFailed
from cluster.runtime import Runtime, Task
from cluster.snapshot_writing import write_in_steps
from cluster.state_machine import FrozenState, StateMachine
from cluster.storage.snapshot_files import Snapshotter
from raft.messages import ConfState, Snapshot

log = logging.getLogger(__name__)

MAX_LOG_BYTES = 128 << 20
"""With more bytes in the log since the last snapshot, a new one is due, also after few commands."""

ENTRY_BYTES = 512
"""What an entry counts besides its data: the disk space of its record, and the time to read it at a start."""

USUAL_COUNT = 10_000
"""etcd's lowest default for `snapshot_count`, and what kubeadm sets. Who asks for fewer gets them at any cost."""

RETRY_SECONDS = 30.0


def head_start(member_id: int, conf_state: ConfState, snapshot_count: int) -> int:
    """The number of commands by which the first snapshot of a member is earlier than `snapshot_count`.

    All members apply the same commands. Without this, they would always create their snapshots at the same time.
    """
    members = conf_state.voters + conf_state.learners
    rank = sum(member < member_id for member in members)
    return snapshot_count * rank // max(len(members), rank + 1)


class SnapshottedLog(Protocol):
    @property
    def cheaper_log_bytes(self) -> int:
        """A log up to this size costs less than the newest snapshot."""

    def create_snapshot(self, snapshot: Snapshot) -> None:
        """Call this when the file of `snapshot` is complete."""


class SnapshotSchedule:
    """Call `check` after each `Ready`."""

    def __init__(
        self,
        *,
        applier: Applier,
        state_machine: StateMachine,
        storage: SnapshottedLog,
        files: Snapshotter,
        conf_state: Callable[[], ConfState],
        runtime: Runtime,
        snapshot_count: int,
        head_start: int = 0,
    ) -> None:
        """A snapshot is due after `snapshot_count` applied commands; the first one `head_start` commands earlier. That
        of a large state is later."""
        self._applier = applier
        self._state_machine = state_machine
        self._storage = storage
        self._files = files
        self._conf_state = conf_state
        self._runtime = runtime
        self._snapshot_count = snapshot_count
        self._due_at_commands = snapshot_count - head_start
        self._last_log_bytes = self._log_bytes() - MAX_LOG_BYTES * head_start // max(snapshot_count, 1)
        self._not_before = 0.0
        self._writing: Task | None = None
        self._frozen: FrozenState | None = None

    def _log_bytes(self) -> int:
        return self._applier.applied_bytes + ENTRY_BYTES * self._applier.applied_entries

    def check(self) -> None:
        can_begin = self._writing is None and not self._applier.is_within_entry
        if can_begin and self._is_due() and self._runtime.monotonic() >= self._not_before:
            self._begin()

    def _is_due(self) -> bool:
        grown = self._log_bytes() - self._last_log_bytes
        if self._applier.applied_commands < self._due_at_commands:
            return grown >= MAX_LOG_BYTES and grown >= self._storage.cheaper_log_bytes
        return self._snapshot_count < USUAL_COUNT or grown >= self._storage.cheaper_log_bytes

    def _begin(self) -> None:
        applier = self._applier
        self._due_at_commands = applier.applied_commands + self._snapshot_count
        snapshot = Snapshot(applier.applied_index, applier.applied_term, self._conf_state())
        try:
            write = self._writer(snapshot, applier.header())
        except OSError as failure:  # not enough memory or processes for a child
            self._try_again_later(snapshot, failure)
        else:
            self._writing = self._runtime.create_task(self._finish(snapshot, self._log_bytes(), write))

    def _writer(self, snapshot: Snapshot, header: bytes) -> Callable[[], Awaitable[None]]:
        """Takes the present state. The result writes it, or waits for the child that does."""
        runtime, files, dump = self._runtime, self._files, self._state_machine.dump
        freeze: Callable[[], FrozenState] | None = getattr(self._state_machine, "freeze", None)
        if freeze is not None:
            self._frozen = freeze()
            return partial(write_in_steps, files, snapshot, header, self._frozen, runtime)
        child = runtime.run_in_child(lambda: files.write(snapshot, header, runtime.with_pauses(dump())))
        return lambda: child

    async def _finish(self, snapshot: Snapshot, log_bytes: int, write: Callable[[], Awaitable[None]]) -> None:
        try:
            await write()
            self._storage.create_snapshot(snapshot)
            self._last_log_bytes = log_bytes
            log.info("snapshot made", extra={"fields": {"raft_index": snapshot.index}})
        except ChildFailed as failure:
            self._files.discard(failure.pid)  # a killed child can't delete its own files
            self._try_again_later(snapshot, failure)
        except Exception as failure:  # a full disk, most likely. Otherwise, the next `check` would begin again at once.
            self._try_again_later(snapshot, failure)
        finally:
            if self._frozen is not None:
                self._frozen.close()
            self._writing = self._frozen = None

    def _try_again_later(self, snapshot: Snapshot, failure: Exception) -> None:
        """Plans another attempt. Until it succeeds, the log stays longer."""
        self._due_at_commands = 0
        self._not_before = self._runtime.monotonic() + RETRY_SECONDS
        fields = {"raft_index": snapshot.index, "reason": str(failure) or type(failure).__name__}
        log.warning("snapshot failed", extra={"fields": fields})

    async def stop(self) -> None:
        """Cancels an unfinished snapshot, because it could take a long time."""
        if self._writing is not None:
            self._writing.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._writing
