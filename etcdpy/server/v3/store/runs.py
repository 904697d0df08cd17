"""Finds the changes of a range of keys in a large revision, without visiting the others.

A revision is large if it deleted a range, or the keys of a lease. These deletions are in the order of their keys. So
its changes consist of few runs: stretches with ascending keys, which are all puts or all deletions. A binary search
finds a range in each run.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping
from operator import attrgetter
from typing import Final

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store.record import Record

LARGE: Final = 128
"""In a revision with at most so many changes, visiting all of them is as fast."""

_KEY: Final = attrgetter("key")


class Runs:
    def __init__(self, records: list[Record], known: Mapping[int, int]) -> None:
        """`known` maps the first place of some runs to their last one. These needn't be visited."""
        self._records = records
        self._ends: list[int] = []
        place = known.get(0, 0) + 1
        while place < len(records):
            before, record = records[place - 1], records[place]
            if (before.version == 0) != (record.version == 0) or record.key < before.key:
                self._ends.append(place)
            place = known.get(place, place) + 1
        self._ends.append(len(records))

    def spans(self, key: bytes, end: bytes, deletions: bool, puts: bool) -> list[tuple[int, int]]:
        """Where the deletions and the puts of a range begin and end among the records, in their order."""
        records, after = self._records, end or key + b"\0"
        found = []
        begin = 0
        for stop in self._ends:
            if puts if records[begin].version else deletions:
                first = bisect_left(records, key, begin, stop, key=_KEY)
                last = stop if end == OPEN_END else bisect_left(records, after, first, stop, key=_KEY)
                if first < last:
                    found.append((first, last))
            begin = stop
        return found
