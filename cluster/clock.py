"""Cluster time: one clock for the whole cluster. The leader sets it, and the log contains it.

The leader adds a time to each entry and heartbeat. The other members continue from this time with their own monotonic
clocks. So time continues without a jump when the leader changes, even if the members' wall clocks differ or are set. A
message takes time, so a new leader's clock may be a little late, but never early. So no key expires early.

Between two leaders, only the members' own clocks count the time, and one of them may be fast. So each vote contains a
`Reading` of the voter's clock, and the new leader continues from the earliest one, including its own. A slow clock
can't set the time back behind the newest time that one of them has heard from a leader.

If no voter knows the time (at the first start, or after a majority was stopped), the leader reads its wall clock. It
adds the last difference between cluster time and wall clock, which `ClockFile` stores. So even then, the wall clocks
may differ.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final, NamedTuple

_READING: Final = struct.Struct(">?qQQ")
_LAST_NS: Final = (1 << 63) - 1


class Reading(NamedTuple):
    """What a member knows about the time. Unless it `is_known`, `now_ns` comes from the wall clock. `heard_ns` is the
    last time that it got from a leader, in `heard_term`."""

    is_known: bool
    now_ns: int
    heard_term: int = 0
    heard_ns: int = 0


def pack_reading(reading: Reading) -> bytes:
    return _READING.pack(*reading._replace(now_ns=min(reading.now_ns, _LAST_NS)))


def unpack_reading(data: bytes) -> Reading | None:
    return Reading(*_READING.unpack(data)) if len(data) == _READING.size else None


class ClusterClock:
    """Counts nanoseconds since the Unix epoch. On a leader, `now_ns` never decreases."""

    def __init__(self, monotonic_ns: Callable[[], int], wall_ns: Callable[[], int], ahead_of_wall_ns: int = 0) -> None:
        """`ahead_of_wall_ns` is the difference between cluster time and this member's wall clock in its last run."""
        self._monotonic_ns = monotonic_ns
        self._wall_ns = wall_ns
        self._ahead_of_wall_ns = ahead_of_wall_ns
        self._offset_ns: int | None = None
        self._assumed_ns: int | None = None
        self._first_assumed_ns = 0
        self._floor_ns = 0
        self._heard_term = 0
        self._heard_ns = 0
        self._votes: list[tuple[int, Reading]] = []  # each with its offset to the monotonic clock

    def now_ns(self) -> int:
        offset_ns = self._assumed_ns if self._offset_ns is None else self._offset_ns
        if offset_ns is None:
            return max(self._floor_ns, self._wall_ns() + self._ahead_of_wall_ns)
        return max(self._floor_ns, self._monotonic_ns() + offset_ns)

    @property
    def ahead_of_wall_ns(self) -> int:
        """The difference between cluster time and wall clock, for the next start of this member."""
        return self._ahead_of_wall_ns if self._offset_ns is None else self.now_ns() - self._wall_ns()

    @property
    def is_known(self) -> bool:
        """Whether this is the time of the cluster, and not only that of the wall clock."""
        return self._offset_ns is not None

    @property
    def reading(self) -> Reading:
        return Reading(self.is_known, self.now_ns(), self._heard_term, self._heard_ns)

    def become_leader(self, term: int = 0) -> None:
        """Call this when this member becomes the leader. If neither it nor its voters know the time, it reads its wall
        clock once. It must not send this assumed time to voters until an entry with it is applied. Before that, there
        may already be a newer leader with another time."""
        if self._votes:
            self._take_earliest_time()
        self._heard_term = max(self._heard_term, term)
        if self._offset_ns is None and self._assumed_ns is None:
            self._assumed_ns = self.now_ns() - self._monotonic_ns()

    def _take_earliest_time(self) -> None:
        monotonic_ns = self._monotonic_ns()
        readings = [reading._replace(now_ns=monotonic_ns + offset_ns) for offset_ns, reading in self._votes]
        readings.append(self.reading)
        self._votes.clear()
        heard = [(reading.heard_term, reading.heard_ns) for reading in readings if reading.is_known]
        if heard:
            term, heard_ns = max(heard)
            self.set_by_leader(max(heard_ns, min([reading.now_ns for reading in readings])), term)

    def stamp_ns(self) -> int:
        """Returns the time for the leader's next entry."""
        self.become_leader()
        now = self.now_ns()
        if self._offset_ns is not None:
            self.set_by_leader(now)
        else:
            self._first_assumed_ns = self._first_assumed_ns or now
        return now

    def not_before(self, stamp_ns: int) -> None:
        """Call this with the time of an applied entry. The present time is later, but it is unknown how much."""
        self._floor_ns = max(self._floor_ns, stamp_ns)
        if 0 < self._first_assumed_ns <= stamp_ns:
            self.set_by_leader(self.now_ns())

    def set_by_leader(self, stamp_ns: int, term: int = 0) -> None:
        """Call this with the time in a new message from the leader. The leader of a newer term may have an earlier
        time."""
        if term > self._heard_term:
            self._heard_term, self._heard_ns = term, 0
        self._heard_ns = max(self._heard_ns, self._floor_ns, stamp_ns)
        self._offset_ns = self._heard_ns - self._monotonic_ns()
        self._assumed_ns, self._first_assumed_ns = None, 0
        if self._votes:
            self._votes.clear()

    def begin_election(self) -> None:
        """Call this when this member asks for votes."""
        self._votes.clear()

    def set_by_voter(self, now_ns: int, reading: Reading | None = None) -> None:
        """Call this with the time in a vote, while this member is a candidate. It counts from `become_leader` on. A
        voter of version 0.2 sends no `reading`, and `now_ns` is 0 if the voter doesn't know the time."""
        if reading is None and now_ns:
            reading = Reading(True, now_ns)
        if reading is not None:
            self._votes.append((reading.now_ns - self._monotonic_ns(), reading))
