"""Remembers where the last terms began, so that an entry of another log is recognized after a compaction.

If all data directories are rolled back to a volume snapshot, the cluster keeps the id of its history, and writes other
entries at the same indexes. But it begins with an election. For example, a backup ends at entry 90 of term 2, and the
cluster's term 3 began at entry 50: the two logs have diverged. If both had a term 3, its time tells them apart.
PostgreSQL's timeline history files serve the same purpose.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

KEPT: Final = 100
"""A term has up to two: its empty first entry, and its first entry with a time."""


class _Start(NamedTuple):
    raft_index: int
    term: int
    stamp_ns: int


class TermStarts:
    """Replicated state. A snapshot's header has it in the text of the version, whose end earlier releases ignore."""

    def __init__(self, packed: str = "") -> None:
        self._starts = [_Start(*map(int, fields)) for fields in re.findall(r"\+start-(\d+)-(\d+)-(\d+)", packed)]

    def pack(self) -> str:
        return "".join(f"+start-{index}-{term}-{stamp_ns}" for index, term, stamp_ns in self._starts)

    def add_term(self, index: int, term: int) -> None:
        self._starts = [*self._starts, _Start(index, term, 0)][-KEPT:]

    def add_time(self, index: int, term: int, stamp_ns: int) -> None:
        """Keeps only the first one after `add_term`."""
        if self._starts and not self._starts[-1].stamp_ns:
            self._starts.append(_Start(index, term, stamp_ns))

    def rules_out(self, index: int, term: int, stamp_ns: int) -> bool:
        """Whether the log, which must have reached `index`, can't have had this entry."""
        start = next((one for one in reversed(self._starts) if one.raft_index <= index), None)
        return start is not None and (start.term != term or start.stamp_ns > stamp_ns)
