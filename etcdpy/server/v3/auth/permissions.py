"""The keys that a user may read or write: the ranges of all the user's roles, joined where they touch."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from etcdpy.server.v3.commands import OPEN_END


class Ranges:
    """Ranges of keys as etcd's API gives them: without an end, a range is one key, and with a zero byte, it has no
    end."""

    def __init__(self, ranges: Iterable[tuple[bytes, bytes]]) -> None:
        self._begins: list[bytes] = []
        self._ends: list[bytes | None] = []  # None: no end
        for begin, end in sorted((key, _end_of(key, end)) for key, end in ranges):
            after = end or None
            if not self._begins or not _reaches(self._ends[-1], begin):
                self._begins.append(begin)
                self._ends.append(after)
            elif after is None or not _reaches(self._ends[-1], after):
                self._ends[-1] = after

    def contain(self, key: bytes, end: bytes) -> bool:
        """Whether all keys of this range are included. As in etcd, an empty range counts as its first key."""
        place = bisect_right(self._begins, key) - 1
        if place < 0:
            return False
        limit = self._ends[place]
        return limit is None or (key < limit and (not end or (end != OPEN_END and end <= limit)))

    def end_after(self, key: bytes) -> bytes | None:
        """Where the range that contains this key ends. None if it has no end."""
        return self._ends[bisect_right(self._begins, key) - 1]


class Permissions(NamedTuple):
    read: Ranges
    write: Ranges


def _end_of(key: bytes, end: bytes) -> bytes:
    """Where the range ends, or empty if it has no end."""
    if not end:
        return key + b"\0"
    return b"" if end == OPEN_END else end


def _reaches(end: bytes | None, key: bytes) -> bool:
    return end is None or end >= key
