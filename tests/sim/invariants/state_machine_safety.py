"""State Machine Safety (Raft paper, section 5.4.3, figure 3): no two members apply different entries at an index. Each
member applies every index once and in order, and only entries that a majority has on disk. A write is acknowledged when
it is applied, so every acknowledged write is durable on a majority."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from raft.messages import Entry, Snapshot

from ..quorum import is_majority


class StateMachineSafety:
    def __init__(self, watch: Any) -> None:
        self._watch = watch
        self._world = watch.world
        self._applied: dict[int, Entry] = {}
        self._position: dict[Any, int] = {}
        self._changed_at, self._earlier_voters = 0, ()
        self._lives: dict[Any, int] = {}

    def restored(self, member: Any, snapshot: Snapshot) -> None:
        if member.life == self._life(member) and snapshot.index < self._position[member]:
            self._world.fail("state machine safety", f"{member} goes back to the snapshot at {snapshot.index}")
        self._lives[member] = member.life
        self._position[member] = snapshot.index

    def _life(self, member: Any) -> int:
        return self._lives.get(member, 0)

    def applying(self, member: Any, entries: Sequence[Entry]) -> None:
        for entry in entries:
            if entry.index != self._position[member] + 1:
                text = f"{member} applies {entry.index} after {self._position[member]}"
                self._world.fail("state machine safety", text)
            self._position[member] = entry.index
            if entry.index not in self._applied:
                self._check_durable(member, entry)
            known = self._applied.setdefault(entry.index, entry)
            if known != entry:
                text = f"{member} applies {entry.index} of term {entry.term}, another member one of {known.term}"
                self._world.fail("state machine safety", text)

    def _check_durable(self, member: Any, entry: Entry) -> None:
        """A leader counts with the voters that it has applied, which may be one membership change behind the entry."""
        members = self._world.members.values()
        for other in members:
            if other.state == "running":
                self._watch.read_disk(other)
        holders = [other.id for other in members if other.rotten or other.durable.holds(entry.index, entry.term)]
        if not any(is_majority(holders, voters) for voters in (member.raw.conf_state.voters, self._earlier_voters)):
            text = f"{member} applies {entry.index} of term {entry.term}, which only {len(holders)} disks have"
            self._world.fail("state machine safety", text)

    def configured(self, member: Any, index: int, before: Any, after: Any) -> None:
        if index > self._changed_at:
            self._changed_at, self._earlier_voters = index, before.voters
