"""Keeps a command that takes seconds to apply from causing an election.

A command is applied in one piece, and a member sends nothing meanwhile. So the leader announces the commit of a slow
command before it applies it (`node.py`), and all members apply it at the same time. A member that has finished waits,
because the others may still be at it. Only measured work counts: an estimate would also excuse a hanging disk.

A follower waits only while it is connected to the leader. So a leader that crashes is replaced as soon as ever.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from cluster.applier import Applier
from cluster.node import ClusterNode
from raft.messages import Entry, Snapshot

SILENT_TICKS: Final = 3
SLOWER: Final = 3
"""Another member may need this many times as long."""
MAX_WAIT_NS: Final = 60_000_000_000


class SlowCommands:
    """Wraps the applier (`cluster.ready.ApplierPort`), to measure it. Call `check` at each tick."""

    def __init__(self, applier: Applier, monotonic_ns: Callable[[], int]) -> None:
        self._applier = applier
        self._monotonic_ns = monotonic_ns
        self._until_ns = 0

    def apply(self, committed_entries: Sequence[Entry]) -> None:
        begun_ns = self._monotonic_ns()
        self._applier.apply(committed_entries)
        self._wait_for(self._monotonic_ns() - begun_ns)

    def restore(self, snapshot: Snapshot | None) -> None:
        self._applier.restore(snapshot)

    def _wait_for(self, duration_ns: int) -> None:
        self._until_ns = max(self._until_ns, self._monotonic_ns() + min(SLOWER * duration_ns, MAX_WAIT_NS))

    def check(self, node: ClusterNode, tick_seconds: float) -> None:
        is_slow = self._until_ns - self._monotonic_ns() > SILENT_TICKS * tick_seconds * 1e9
        if is_slow and node.lead in node.reachable():
            node.postpone_election()
