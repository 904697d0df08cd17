"""The interface through which raft reads the saved log, and an implementation in memory.

Raft never writes to a `Storage`: the caller saves the data of each `Ready`. The log contains the entries
`first_index..last_index`. It begins after the entry of a snapshot, or earlier. Saved entries must be visible before the
caller calls `advance()`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Protocol

from raft.errors import Compacted, StorageError, Unavailable
from raft.messages import ConfState, Entry, HardState, Snapshot


class Storage(Protocol):
    """The interface through which Raft reads a member's saved log and state. The application does the writing."""

    @property
    def first_index(self) -> int:
        """The index of the first entry. For an empty log, the index of the next entry."""

    @property
    def last_index(self) -> int:
        """The index of the last entry. For an empty log, `first_index - 1`."""

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the saved hard state, and the membership as of `Config.applied`."""

    def term(self, index: int) -> int:
        """Return the term of the entry at `index`.

        Raises:
            Compacted: The index is below `first_index - 1`.
            Unavailable: The index is above `last_index`.
        """

    def entries(self, lo: int, hi: int, max_bytes: int) -> Sequence[Entry]:
        """Return the entries `lo..hi-1`, limited to `max_bytes` but always at least one.

        Raises:
            Compacted: The range starts before `first_index`.
            Unavailable: The range extends past `last_index`.
        """

    def snapshot(self) -> Snapshot | None:
        """Return the newest snapshot that can be sent to a member, or None."""


def limit_bytes(entries: Sequence[Entry], max_bytes: int) -> Sequence[Entry]:
    """As many of the first `entries` as fit into `max_bytes`, but at least one."""
    size = 0
    for position, entry in enumerate(entries):
        size += len(entry.data)
        if size > max_bytes and position:
            return entries[:position]
    return entries


class MemoryStorage:
    """An in-memory `Storage` for tests and examples. `conf_state` is the initial membership.

    Its data counts as durable: to simulate a crash, create a new `RawNode` from the same storage.
    """

    def __init__(self, conf_state: ConfState = ConfState()) -> None:  # noqa: B008  # immutable
        self._hard_state = HardState()
        self._snapshot = Snapshot(0, 0, conf_state)
        self._entries: list[Entry] = []
        """Invariant: `_entries[i].index == first_index + i`."""
        self._offsets = [0]  # the sum of all data before each entry, and after the last one
        self._before = (0, 0)  # index and term of the entry before the first one

    @property
    def first_index(self) -> int:
        """The index of the first entry. For an empty log, the index of the next entry."""
        return self._before[0] + 1

    @property
    def last_index(self) -> int:
        """The index of the last entry. For an empty log, `first_index - 1`."""
        return self._before[0] + len(self._entries)

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the saved hard state, and the membership as of the newest snapshot."""
        return self._hard_state, self._snapshot.conf_state

    def term(self, index: int) -> int:
        """Return the term of the entry at `index`. See `Storage.term`."""
        before, before_term = self._before
        if index == before:
            return before_term
        self._check(index)
        return self._entries[index - before - 1].term

    def entries(self, lo: int, hi: int, max_bytes: int) -> Sequence[Entry]:
        """Return the entries `lo..hi-1`, limited to `max_bytes`. See `Storage.entries`."""
        self._check(lo)
        self._check(hi - 1)
        first = self.first_index
        return limit_bytes(self._entries[lo - first : hi - first], max_bytes)

    def snapshot(self) -> Snapshot | None:
        """Return the newest snapshot, or None."""
        return self._snapshot if self._snapshot.index else None

    def _check(self, index: int) -> None:
        if index < self.first_index:
            raise Compacted(f"index {index} is before the first entry {self.first_index}")
        if index > self.last_index:
            raise Unavailable(f"index {index} is after the last entry {self.last_index}")

    # Methods for the caller of raft.

    def save(self, hard_state: HardState | None, entries: Sequence[Entry], snapshot: Snapshot | None) -> None:
        """Save the hard state, entries and snapshot of a `Ready`.

        A snapshot replaces the log. Entries replace those at the same and later indexes.

        Raises:
            StorageError: The entries are not contiguous with the log.
        """
        if snapshot is not None:
            self._snapshot = snapshot
            self._before = (snapshot.index, snapshot.term)
            self._entries.clear()
            self._offsets = [0]
        if entries:
            keep = entries[0].index - self.first_index
            if not 0 <= keep <= len(self._entries):
                raise StorageError(f"entry {entries[0].index} does not follow {self.first_index}..{self.last_index}")
            del self._entries[keep:]
            del self._offsets[keep + 1 :]
            self._entries.extend(entries)
            for entry in entries:
                self._offsets.append(self._offsets[-1] + len(entry.data))
        if hard_state is not None:
            self._hard_state = hard_state

    def create_snapshot(self, index: int, conf_state: ConfState) -> Snapshot:
        """Record that the application has saved its state at `index`. The log does not change."""
        self._snapshot = Snapshot(index, self.term(index), conf_state)
        return self._snapshot

    def first_within(self, last: int, max_bytes: int) -> int:
        """Return the lowest index from which the entries up to `last` fit into `max_bytes`, without reading them."""
        end = last - self._before[0]
        return self.first_index + bisect_left(self._offsets, self._offsets[end] - max_bytes, 0, end)

    def compact(self, index: int) -> None:
        """Delete the entries up to and including `index`. Raises `StorageError` if no snapshot covers them."""
        if index > self._snapshot.index:
            raise StorageError(f"no snapshot covers {index}")
        term = self.term(index)
        del self._entries[: index - self._before[0]]
        del self._offsets[: index - self._before[0]]
        self._before = (index, term)
