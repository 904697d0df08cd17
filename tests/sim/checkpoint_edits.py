"""Bugs in checkpoints, and in the handling of a full disk, as edits of the source (see `edits.py`)."""

from __future__ import annotations

from .edits import Edit

CHECKPOINT_EDITS = [
    Edit(
        "checkpoints_delete_before_they_write",
        "a checkpoint deletes the old files before its snapshot is on disk",
        "cluster.disk.disk_executor:DiskExecutor._checkpoint",
        "    await write()\n    storage.adopt(snapshot)\n    await storage.drop_now(keep)\n",
        "    storage.adopt(snapshot)\n    await storage.drop_now(keep)\n    await write()\n",
    ),
    Edit(
        "checkpoints_interrupt_saves",
        "a checkpoint begins its log file during a save, whose entries stay in the old one",
        "cluster.disk.disk_executor:DiskExecutor._checkpoint",
        "self._between_saves(snapshot.index, partial(storage.mark, snapshot, restart=True))",
        "storage.mark(snapshot, restart=True)",
    ),
    Edit(
        "checkpoints_delete_the_log_after_them",
        "deleting old files also deletes log files with entries after the snapshot",
        "cluster.storage.retention:purge",
        "wal.release(min(*known[: min(max(keep.snapshots, 1), 2)], forgotten), ",
        "wal.release(min(*known[: min(max(keep.snapshots, 1), 2)], forgotten) if keep.extras else 1 << 60, ",
    ),
    Edit(
        "failed_checkpoints_are_confirmed",
        "a checkpoint that could not be written is reported as made",
        "cluster.disk.disk_manager:DiskManager._ended",
        "done(failure)",
        "done(None)",
    ),
    Edit(
        "checkpoints_are_forgotten_during_snapshots",
        "a request for a checkpoint is lost if a snapshot is being written",
        "cluster.disk.disk_manager:DiskManager.ask",
        "self._waiting.append(done)",
        "self._running or self._waiting.append(done)",
    ),
    Edit(
        "full_disks_stay_full",
        "a member refuses writes although its disk has free space again",
        "cluster.disk.disk_plan:_refusal_reason",
        "if facts.is_wal_full:",
        "if facts.is_wal_full or facts.was_full:",
    ),
]
