"""Checkpoints (cluster/DESIGN.md): success means that the disk has a snapshot of the state at the request, or of a
later one. Requests get their responses in order. When the faults have ended, each request has its response, and each
damaged file is replaced."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from cluster.storage.snapshot_files import SnapshotName


class Checkpoints:
    """`_waiting` has the callbacks of the requests without a response, for each member and life."""

    def __init__(self, watch: Any) -> None:
        self._world = watch.world
        self._waiting: dict[tuple[Any, int], list[object]] = {}

    def expect(self, member: Any) -> Callable[[Exception | None], None]:
        """Returns the callback for a request that is made now."""
        applied, files = member.applier.applied_index, member.files
        waiting = self._waiting.setdefault((member, member.life), [])

        def done(failure: Exception | None) -> None:
            if waiting.pop(0) is not done:
                self._world.fail("checkpoints", f"{member} responds to a request, but not to the one before it")
            newest = files.storage.last_snapshot
            is_durable = member.rotten or member.disk.is_durable(files.snapshots.path(SnapshotName.of(newest)))
            if failure is None and not (newest.index >= applied and is_durable):
                text = f"{member} confirms a checkpoint of {applied}, but has no such snapshot on its disk"
                self._world.fail("checkpoints", text)

        waiting.append(done)
        return done

    def is_due(self, member: Any) -> bool:
        """Whether a running member still has to make one."""
        return bool(self._waiting.get((member, member.life))) or member.files.storage.damage is not None
