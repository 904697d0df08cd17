"""Tracks the one save that is in flight.

The storage accepts one save at a time. Most saves come from raft. The others are the marks of this member's snapshots,
and a mark must wait until the log on disk has reached its index. For example, a member has applied entry 900 and saved
entry 700. If it marked a snapshot at 900 and then lost power, its log would end before its snapshot.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from types import CoroutineType

from cluster.ready import StoragePort
from raft.messages import Ready
from raft.rawnode import RawNode


class Saves:
    """`in_flight` is the unfinished save, or None. The node's task awaits it, and then calls `finish`."""

    def __init__(self, raw: RawNode, storage: StoragePort, monotonic: Callable[[], float]) -> None:
        self.in_flight: Awaitable[None] | None = None
        self.marks: list[tuple[int, Callable[[], Awaitable[None]]]] = []
        self.finished = 0
        self._raw = raw
        self._storage = storage
        self._monotonic = monotonic
        self._ready: Ready | None = None  # None during a mark
        self._started_at = 0.0
        self._has_saved_entries = False

    def start(self, ready: Ready, saving: Awaitable[None]) -> None:
        self.in_flight, self._ready = saving, ready
        self._started_at = self._monotonic()

    def start_mark(self) -> None:
        """Start the first of `marks`, if the storage is idle and the mark's index is durable."""
        if self.in_flight is None and self.marks[0][0] <= self._raw.durable_index:
            self._raw.pause_saves(True)
            self.in_flight, self._started_at = self.marks.pop(0)[1](), self._monotonic()

    def finish(self) -> bool:
        """Report the finished save to raft. Returns whether the node's observers must run: it installed a snapshot, or
        stored the first entries, which a new member needs before it publishes itself."""
        ready, self._ready, self.in_flight = self._ready, None, None
        self.finished += 1
        if ready is None:
            self._raw.pause_saves(False)
            return False
        self._raw.saved(ready)
        if ready.entries and not self._has_saved_entries:
            self._has_saved_entries = True
            return True
        return ready.snapshot is not None

    def abandon(self) -> None:
        """Give up the save in flight, after an error has stopped the node."""
        if isinstance(self.in_flight, CoroutineType):
            self.in_flight.close()

    async def save_backlog(self) -> None:
        """Save the remaining entries and the commit index at shutdown, without sending or applying anything. A pending
        snapshot is left for the leader to send again."""
        raw = self._raw
        ready = raw.ready()
        raw.advance(ready, raw.applied)
        if ready.snapshot is None and (ready.entries or ready.hard_state is not None):
            await self._storage.save(ready.hard_state, ready.entries, None, must_sync=ready.must_sync)
            raw.saved(ready)

    @property
    def holds_commands(self) -> bool:
        """Whether new commands should wait, to form a larger batch. They wait until the entries in flight are durable
        or committed."""
        ready = self._ready
        if ready is None or not ready.entries:
            return False
        return self._raw.commit < min(ready.entries[-1].index, self._raw.last_index)

    @property
    def pending_seconds(self) -> float:
        """The age of the save in flight, or 0."""
        return 0.0 if self.in_flight is None else self._monotonic() - self._started_at
