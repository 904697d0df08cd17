"""The newest part of the log, which is not on disk yet: entries, and possibly a received snapshot.

Invariants: `entries[i].index == offset + i`; all entries before `offset` are on disk, or in the snapshot; a Ready has
contained the entries up to `handed`. Based on etcd-io/raft log_unstable.go.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from raft.messages import Entry, Snapshot

ENTRY_OVERHEAD_BYTES: Final = 200


def _size_of(entries: Sequence[Entry]) -> int:
    size = 0
    for entry in entries:
        size += ENTRY_OVERHEAD_BYTES + len(entry.data)
    return size


class Unstable:
    """`size` is the approximate memory use of `entries`, in bytes."""

    __slots__ = ("entries", "handed", "offset", "size", "snapshot", "snapshot_handed")

    def __init__(self, offset: int) -> None:
        self.offset = offset
        self.entries: list[Entry] = []
        self.size = 0
        self.handed = offset - 1
        self.snapshot: Snapshot | None = None
        self.snapshot_handed = False

    def term(self, index: int) -> int | None:
        """The term at `index`, or None if this part of the log does not have it."""
        position = index - self.offset
        if 0 <= position < len(self.entries):
            return self.entries[position].term
        if self.snapshot is not None and self.snapshot.index == index:
            return self.snapshot.term
        return None

    def append(self, entry: Entry) -> None:
        """Adds the entry that follows the last one."""
        self.entries.append(entry)
        self.size += ENTRY_OVERHEAD_BYTES + len(entry.data)

    def replace_from(self, entries: Sequence[Entry]) -> None:
        """Adds `entries`, and deletes all existing ones from the first new index on."""
        first = entries[0].index
        keep = first - self.offset
        if keep <= 0:
            self.offset = first
            self.entries = list(entries)
            self.size = _size_of(entries)
        else:
            self.size += _size_of(entries) - _size_of(self.entries[keep:])
            del self.entries[keep:]
            self.entries.extend(entries)
        self.handed = min(self.handed, first - 1)

    def restore(self, snapshot: Snapshot) -> None:
        """Replaces the whole log by the snapshot."""
        self.offset = snapshot.index + 1
        self.entries = []
        self.size = 0
        self.handed = snapshot.index
        self.snapshot = snapshot
        self.snapshot_handed = False

    @property
    def has_more(self) -> bool:
        """Whether there are entries or a snapshot that no Ready has contained yet."""
        unsaved = self.handed < self.offset + len(self.entries) - 1
        return unsaved or (self.snapshot is not None and not self.snapshot_handed)

    def hand_out(self) -> tuple[tuple[Entry, ...], Snapshot | None]:
        """The entries and the snapshot for the next Ready."""
        entries = tuple(self.entries[self.handed + 1 - self.offset :])
        self.handed += len(entries)
        snapshot = None if self.snapshot_handed else self.snapshot
        self.snapshot_handed = self.snapshot is not None
        return entries, snapshot

    def stable_to(self, index: int, term: int) -> None:
        """Records that entries up to `index` are on disk. Ignored if the entry at `index` no longer has this `term`: it
        was replaced during the save, so the disk has old entries. Also ignored if a snapshot arrived during the save,
        because saving that snapshot will discard the stored log."""
        if self.snapshot is not None and not self.snapshot_handed:
            return
        position = index - self.offset
        if 0 <= position < len(self.entries) and self.entries[position].term == term:
            del self.entries[: position + 1]
            self.offset = index + 1
            self.handed = max(self.handed, index)  # they may have been replaced and restored during the save
            self.size = _size_of(self.entries) if self.entries else 0

    def snapshot_stable(self, snapshot: Snapshot) -> None:
        """Records that the snapshot is on disk. Ignored if a newer one has arrived since."""
        if self.snapshot == snapshot:
            self.snapshot = None
            self.snapshot_handed = False
