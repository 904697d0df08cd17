"""Decides when to create a snapshot, and lets a forked child process write it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Protocol

from cluster.applier import Applier
from cluster.forked import ChildFailed
from cluster.runtime import Runtime, Task
from cluster.state_machine import StateMachine
from cluster.storage.snapshot_files import Snapshotter
from raft.messages import ConfState, Snapshot

log = logging.getLogger(__name__)

MAX_LOG_BYTES = 256 << 20
"""With more bytes in the log since the last snapshot, a new one is due, also after few commands."""

RETRY_SECONDS = 30.0


def head_start(member_id: int, conf_state: ConfState, snapshot_count: int) -> int:
    """The number of commands by which the first snapshot of a member is earlier than `snapshot_count`.

    All members apply the same commands. Without this, they would always create their snapshots at the same time.
    """
    members = conf_state.voters + conf_state.learners
    rank = sum(member < member_id for member in members)
    return snapshot_count * rank // max(len(members), rank + 1)


class SnapshottedLog(Protocol):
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
        """A snapshot is due after `snapshot_count` applied commands; the first one `head_start` commands earlier."""
        self._applier = applier
        self._state_machine = state_machine
        self._storage = storage
        self._files = files
        self._conf_state = conf_state
        self._runtime = runtime
        self._snapshot_count = snapshot_count
        self._due_at_commands = snapshot_count - head_start
        self._due_at_bytes = MAX_LOG_BYTES
        self._not_before = 0.0
        self._writing: Task | None = None

    def check(self) -> None:
        applier = self._applier
        is_due = applier.applied_commands >= self._due_at_commands or applier.applied_bytes >= self._due_at_bytes
        can_begin = self._writing is None and not applier.is_within_entry
        if is_due and can_begin and self._runtime.monotonic() >= self._not_before:
            self._begin()

    def _begin(self) -> None:
        applier = self._applier
        self._due_at_commands = applier.applied_commands + self._snapshot_count
        self._due_at_bytes = applier.applied_bytes + MAX_LOG_BYTES
        snapshot = Snapshot(applier.applied_index, applier.applied_term, self._conf_state())
        header, dump, with_pauses = applier.header(), self._state_machine.dump, self._runtime.with_pauses
        try:
            written = self._runtime.run_in_child(lambda: self._files.write(snapshot, header, with_pauses(dump())))
        except OSError as failure:  # not enough memory or processes for a child
            self._try_again_later(snapshot, failure)
        else:
            self._writing = self._runtime.create_task(self._finish(snapshot, written))

    async def _finish(self, snapshot: Snapshot, written: Coroutine[Any, Any, None]) -> None:
        try:
            await written
            self._storage.create_snapshot(snapshot)
            log.info("snapshot made", extra={"fields": {"raft_index": snapshot.index}})
        except ChildFailed as failure:  # a full disk, most likely
            self._files.discard(failure.pid)  # a killed child can't delete its own files
            self._try_again_later(snapshot, failure)
        finally:
            self._writing = None

    def _try_again_later(self, snapshot: Snapshot, failure: Exception) -> None:
        """Plans another attempt. Until it succeeds, the log stays longer."""
        self._due_at_commands = 0
        self._not_before = self._runtime.monotonic() + RETRY_SECONDS
        fields = {"raft_index": snapshot.index, "reason": str(failure)}
        log.warning("snapshot failed", extra={"fields": fields})

    async def stop(self) -> None:
        """Cancels an unfinished snapshot, because it could take a long time. Its file is deleted at the next start."""
        if self._writing is not None:
            self._writing.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._writing
