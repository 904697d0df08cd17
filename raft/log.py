"""The replicated log. Its first entries are on disk, and the newest ones may be only in memory.

Invariants: `applied <= applying <= commit <= last_index`; `commit` never decreases; entries up to `commit` are never
replaced; entries up to `applying` are on this member's own disk, unless it runs ahead (`Raft.may_run_ahead`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from raft.errors import Compacted, InvalidMessage, StorageError
from raft.messages import Entry, EntryType, HardState, Snapshot
from raft.storage import Storage, limit_bytes
from raft.unstable import Unstable

CONF_CHANGE: Final = EntryType.CONF_CHANGE

_SCANNED_BYTES: Final = 8 << 20


class Log:
    """`applying` is the last index that a Ready contained for applying. `applied` is the last one that the caller has
    applied. No entry after `_last_conf_change` changes the members."""

    __slots__ = ("_last_conf_change", "applied", "applying", "commit", "last_index", "last_term", "storage", "unstable")

    def __init__(self, storage: Storage, hard_state: HardState, applied: int) -> None:
        self.storage = storage
        self.last_index = storage.last_index
        self.last_term = storage.term(self.last_index)
        self.unstable = Unstable(self.last_index + 1)
        self._last_conf_change = self.last_index  # the saved entries are read only when necessary
        before_first = storage.first_index - 1
        # Entries in a snapshot or the state machine were committed, even if the saved commit index is older.
        self.commit = max(hard_state.commit, before_first, applied)
        self.applied = self.applying = max(before_first, applied)
        if self.commit > self.last_index:
            raise StorageError(f"commit index {self.commit} is after the last entry {self.last_index}")

    # Reading.

    @property
    def first_index(self) -> int:
        snapshot = self.unstable.snapshot
        return self.storage.first_index if snapshot is None else snapshot.index + 1

    @property
    def stable_index(self) -> int:
        """The last index that is on disk. It is 0 while a received snapshot is not saved yet."""
        return self.unstable.offset - 1 if self.unstable.snapshot is None else 0

    def term(self, index: int) -> int | None:
        """The term at `index`. None if that entry was deleted or is after the end."""
        if index == self.last_index:
            return self.last_term
        if index > self.last_index:
            return None
        if index >= self.unstable.offset or self.unstable.snapshot is not None:
            return self.unstable.term(index)
        if index < self.storage.first_index - 1:
            return None
        return self.storage.term(index)

    def matches(self, index: int, term: int) -> bool:
        """Whether this log has the entry with this index and term (section 5.3)."""
        return self.term(index) == term

    def is_up_to_date(self, index: int, term: int) -> bool:
        """Whether another log, whose last entry has this index and term, is not older than this one (section 5.4.1)."""
        return term > self.last_term or (term == self.last_term and index >= self.last_index)

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]:
        """Entries `lo..hi-1`, at least one, and not more than `max_bytes`. Raises Compacted."""
        if lo < self.first_index:
            raise Compacted(f"index {lo} is before the first entry {self.first_index}")
        unstable = self.unstable
        if lo >= unstable.offset:
            return tuple(limit_bytes(unstable.entries[lo - unstable.offset : hi - unstable.offset], max_bytes))
        stable_end = min(hi, unstable.offset)
        entries = tuple(self.storage.entries(lo, stable_end, max_bytes))
        if stable_end < hi and len(entries) == stable_end - lo:
            rest = unstable.entries[: hi - unstable.offset]
            entries = tuple(limit_bytes(entries + tuple(rest), max_bytes))
        return entries

    def has_conf_change(self, after: int, last: int) -> bool:
        """Whether the entries after `after` up to `last` may contain a membership change."""
        if after >= self._last_conf_change:
            return False
        lo = max(after + 1, self.first_index)
        while lo <= last:
            try:
                entries = self.entries(lo, last + 1, _SCANNED_BYTES)
            except Compacted:  # the storage can't read them
                return True
            if any(entry.type == CONF_CHANGE for entry in entries):
                return True
            lo += len(entries)
        return False

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """The index and term of the last entry up to `index` whose term is not higher than `term`.

        This is a binary search, because terms never decrease in a log. If the log no longer has that entry, the
        returned term is 0.
        """
        low, high = self.first_index - 1, min(index, self.last_index)
        if high < low or (self.term(low) or 0) > term:
            return max(0, min(high, low - 1)), 0
        while low < high:
            middle = (low + high + 1) // 2
            if (self.term(middle) or 0) <= term:
                low = middle
            else:
                high = middle - 1
        return low, self.term(low) or 0

    # Adding entries.

    def append(self, entry: Entry) -> None:
        """Adds a leader's entry. A leader never replaces entries of its own log (section 5.3, Leader Append-Only)."""
        self.unstable.append(entry)
        self.last_index, self.last_term = entry.index, entry.term
        if entry.type == CONF_CHANGE:
            self._last_conf_change = entry.index

    def maybe_append(self, prev_index: int, prev_term: int, entries: Sequence[Entry]) -> bool:
        """Adds the leader's entries. Returns False if this log lacks the entry before them.

        Existing entries are deleted only after a conflict. If the new ones are already in this log, the entries after
        them stay, because the message may be old (section 5.3). Raises InvalidMessage if a committed entry would be
        replaced.
        """
        if not self.matches(prev_index, prev_term):
            return False
        new = self._from_conflict(entries)
        if new:
            if new[0].index <= self.commit:
                raise InvalidMessage(
                    f"entry {new[0].index} conflicts with a committed entry (commit index {self.commit})"
                )
            self.unstable.replace_from(new)
            self.last_index, self.last_term = new[-1].index, new[-1].term
            for entry in new:
                if entry.type == CONF_CHANGE:
                    self._last_conf_change = entry.index
        return True

    def _from_conflict(self, entries: Sequence[Entry]) -> Sequence[Entry]:
        for position, entry in enumerate(entries):
            if not self.matches(entry.index, entry.term):
                return entries[position:]
        return ()

    def commit_to(self, index: int) -> None:
        self.commit = max(self.commit, index)

    def restore(self, snapshot: Snapshot) -> None:
        """Replaces the whole log by the snapshot (section 7)."""
        self.unstable.restore(snapshot)
        self.commit = snapshot.index
        self.last_index, self.last_term = snapshot.index, snapshot.term

    # Applying entries.

    @property
    def has_committed_entries(self) -> bool:
        """Whether there are entries to apply: they are committed, on disk, and no Ready has contained them."""
        return self.applying < self.commit and self.applying < self.stable_index

    def hand_out_committed(
        self, max_bytes: int, runs_ahead: bool = False, saved_commit: int | None = None
    ) -> tuple[Entry, ...]:
        """The next entries to apply, not more than `max_bytes`. They stop before the first unsaved entry, unless
        `runs_ahead`, and before the first membership change after `saved_commit`."""
        last = self.commit if runs_ahead else min(self.commit, self.stable_index)
        if last <= self.applying:
            return ()
        entries = self.entries(self.applying + 1, last + 1, max_bytes)
        if saved_commit is not None and saved_commit < self._last_conf_change:
            for position, entry in enumerate(entries):
                if entry.type == CONF_CHANGE and entry.index > saved_commit:
                    entries = entries[:position]
                    break
        if entries:
            self.applying = entries[-1].index
        return entries

    def can_apply_next(self, saved_commit: int) -> bool:
        """Whether the next committed entry is free to apply: a membership change waits until its commit is saved."""
        return self.applying < saved_commit or not self.has_conf_change(self.applying, self.applying + 1)

    def applied_to(self, index: int) -> None:
        self.applied = max(self.applied, index)
        self.applying = max(self.applying, index)

    def snapshot_stable(self, snapshot: Snapshot) -> None:
        """Called when the snapshot is on disk, and the caller has restored its state from it."""
        self.unstable.snapshot_stable(snapshot)
        self.applied_to(snapshot.index)
