"""The changes of each revision.

Each revision has one slot: the record that changed, or a list if there were several, in their order. The slots are
consecutive, so the place of a revision is a simple calculation. They are in blocks, so that the oldest ones can be
dropped without moving the others.
"""

from __future__ import annotations

from typing import Final, TypeAlias

from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.runs import Runs

Slot: TypeAlias = Record | list[Record]

_BLOCK: Final = 1024
_DROPPED: Final[Slot] = []


class History:
    """`first` is the oldest revision that still has a slot. Revision 1 is the empty store."""

    def __init__(self, first: int = 1, slot: Slot | None = None) -> None:
        self.first = first
        self._blocks: list[list[Slot]] = [[slot or []]]
        self._begin = first  # the revision of the first slot in the first block
        self._runs: dict[int, Runs] = {}

    @property
    def last(self) -> int:
        return self._begin + (len(self._blocks) - 1) * _BLOCK + len(self._blocks[-1]) - 1

    def append(self, slot: Slot) -> None:
        """Adds the slot of the next revision."""
        block = self._blocks[-1]
        if len(block) < _BLOCK:
            block.append(slot)
        else:
            self._blocks.append([slot])

    def slot(self, revision: int) -> Slot:
        place = revision - self._begin
        return self._blocks[place // _BLOCK][place % _BLOCK]

    def at(self, revision: int) -> list[Record]:
        slot = self.slot(revision)
        return slot if isinstance(slot, list) else [slot]

    def runs(self, revision: int) -> Runs:
        """For searching a large revision."""
        runs = self._runs.get(revision)
        if runs is None:
            runs = self._runs[revision] = Runs(self.at(revision), {})
        return runs

    def keep_runs(self, runs: Runs) -> None:
        """Takes those of the last revision."""
        self._runs[self.last] = runs

    def drop_first(self) -> None:
        """Drops the oldest slot. There must be a newer one."""
        self._blocks[0][self.first - self._begin] = _DROPPED
        self._runs.pop(self.first, None)
        self.first += 1
        if self.first - self._begin == _BLOCK:
            del self._blocks[0]
            self._begin += _BLOCK
