"""Keeps a command that takes seconds to apply from causing an election.

A command is applied in one piece, and a member sends nothing meanwhile. The leader usually applies it first. So a
follower whose leader falls silent asks the state machine how long the uncommitted commands may take, and waits longer.
Only the slowest one counts, because the leader sends heartbeats between two of them.
A member that has just applied a slow command waits, too, because the others may still be at it.

A follower waits only while it is connected to the leader. So a leader that crashes is replaced as soon as ever.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from cluster.applier import Applier
from cluster.codec import Kind, unpack_payload
from cluster.node import ClusterNode
from cluster.state_machine import StateMachine
from raft.messages import Entry, EntryType, Snapshot
from raft.storage import Storage

SILENT_TICKS: Final = 3
SLOWER: Final = 3
"""Another member may need this many times as long."""
MAX_WAIT_NS: Final = 60_000_000_000
MAX_INSPECTED_BYTES: Final = 4 << 20


class SlowCommands:
    """Wraps the applier (`cluster.ready.ApplierPort`), to measure it. Call `check` at each tick."""

    def __init__(
        self,
        applier: Applier,
        storage: Storage,
        monotonic_ns: Callable[[], int],
        state_machine: StateMachine,
    ) -> None:
        self._applier = applier
        self._storage = storage
        self._monotonic_ns = monotonic_ns
        self._expected_seconds: Callable[[Sequence[Any]], float] | None = getattr(
            state_machine, "expected_seconds", None
        )
        self._is_divisible: bool = getattr(state_machine, "is_divisible", False)
        self._until_ns = 0
        self._inspected_index = 0

    def apply(self, committed_entries: Sequence[Entry]) -> None:
        if committed_entries:
            begun_ns = self._monotonic_ns()
            self._applier.apply(committed_entries)
            self._wait_for(self._monotonic_ns() - begun_ns)

    def restore(self, snapshot: Snapshot | None) -> None:
        self._applier.restore(snapshot)

    def _wait_for(self, duration_ns: int) -> None:
        self._until_ns = max(self._until_ns, self._monotonic_ns() + min(SLOWER * duration_ns, MAX_WAIT_NS))

    def check(self, node: ClusterNode, tick_seconds: float) -> None:
        lead = node.status.lead
        if not node.is_leader and lead and node.silent_seconds(lead) >= SILENT_TICKS * tick_seconds:
            self._inspect()
        is_slow = self._until_ns - self._monotonic_ns() > SILENT_TICKS * tick_seconds * 1e9
        if is_slow and lead in node.reachable():
            node.postpone_election()

    def _inspect(self) -> None:
        """Looks at each entry once."""
        first, last = max(self._inspected_index, self._applier.applied_index) + 1, self._storage.last_index
        if self._expected_seconds is None or not self._storage.first_index <= first <= last:
            return
        self._inspected_index = last
        entries = self._storage.entries(first, last + 1, MAX_INSPECTED_BYTES)
        payloads = [unpack_payload(entry.data) for entry in entries if entry.type == EntryType.NORMAL and entry.data]
        pieces = [body for kind, _, body in payloads if kind == Kind.COMMANDS]
        if self._is_divisible:
            pieces = [[command] for body in pieces for command in body]
        self._wait_for(int(max([self._expected_seconds(piece) for piece in pieces], default=0.0) * 1e9))
