"""Turns the cluster time of entries into this machine's wall clock.

The two differ by an offset, which changes with elections, suspended machines and clocks that are set. Each response
measures it. A member's own wall clock only refines the measurement within the round trip, so it may be wrong.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from cluster.committed_log import stamp_of
from etcdpy.recovery.archive.feed import Batch
from etcdpy.recovery.archive.segments import Point, Row
from etcdpy.recovery.moments import SECOND

SAMPLES: Final = 16


def measure(batch: Batch) -> Point:
    """The point of the member's head."""
    time = min(max(batch.head.wall_ns // 1000, batch.sent), batch.received)
    return Point(batch.cursor, time, batch.head.revision, time - batch.head.cluster_ns // 1000)


class WallClock:
    def __init__(self) -> None:
        self._samples: deque[tuple[int, Point]] = deque(maxlen=SAMPLES)

    def date(self, batch: Batch, before: Point) -> tuple[Point, list[Row]]:
        """Times always rise. So once a time can be restored, later entries don't change its state."""
        present = self._offset(batch)
        offsets = {before.cursor.term: before.offset, batch.head.term: present}
        time, rows = before.time, []
        for entry in batch.entries:
            stamp = stamp_of(entry) // 1000
            time = max(time + 1, min(stamp + offsets.get(entry.term, present), batch.received) if stamp else 0)
            rows.append((time, entry.term, entry.type, entry.data))
        point = Point(batch.cursor, time, before.revision, offsets.get(batch.cursor.term, present))
        if batch.is_current:
            point = point._replace(time=max(time, batch.sent), revision=batch.head.revision or before.revision)
        return point, rows

    def _offset(self, batch: Batch) -> int:
        """A Raft follower's cluster time is late by the delay of a heartbeat, so the lowest offset is the best."""
        newest = measure(batch)
        self._samples.append((batch.head.term, newest))
        of_term = (point for term, point in self._samples if term == batch.head.term)
        return min(point.offset for point in of_term if point.time > newest.time - 2 * SECOND)
