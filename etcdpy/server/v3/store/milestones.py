"""Shortcuts into the chain of versions of a key, so that an old version of a busy key is found quickly.

A milestone is every 64th version of a key, and each deletion after which the key was created again. So a binary search
leaves at most 64 steps along the chain. Most keys have no milestone.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import Final

from etcdpy.server.v3.store.record import Record, as_of

VERSIONS_APART: Final = 64

_REVISION: Final = attrgetter("mod_revision")


class Milestones:
    def __init__(self) -> None:
        self._of_key: dict[bytes, list[Record]] = {}  # the oldest one first

    def add(self, record: Record) -> None:
        self._of_key.setdefault(record.key, []).append(record)

    def replace_key(self, key: bytes) -> None:
        """Drops the old object of an equal key."""
        if key in self._of_key:
            self._of_key[key] = self._of_key.pop(key)

    def as_of(self, newest: Record, revision: int) -> Record | None:
        """The version of a key at a revision. None if the key didn't exist."""
        if newest.mod_revision > revision and (milestones := self._of_key.get(newest.key)):
            place = bisect_right(milestones, revision, key=_REVISION)
            if place < len(milestones):
                return as_of(milestones[place], revision)
        return as_of(newest, revision)

    def after(self, key: bytes, revision: int, count: int) -> Record | None:
        """The last of the next `count` milestones after a revision. None if there are fewer."""
        milestones = self._of_key.get(key)
        if milestones is None:
            return None
        place = bisect_right(milestones, revision, key=_REVISION) + count - 1
        return milestones[place] if place < len(milestones) else None

    def forget(self, key: bytes, revision: int) -> None:
        """Drops the milestones of a key up to this revision."""
        milestones = self._of_key.get(key)
        if milestones is not None and milestones[0].mod_revision <= revision:
            del milestones[: bisect_right(milestones, revision, key=_REVISION)]
            if not milestones:
                del self._of_key[key]
