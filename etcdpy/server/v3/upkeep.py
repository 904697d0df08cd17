"""Automatic compaction. The leader proposes it, so that all members agree."""

from __future__ import annotations

from collections import deque
from typing import Final

from etcdpy.server.cluster_service import Node
from etcdpy.server.v3.commands import Compact
from etcdpy.server.v3.store.store import Store

COMPACTION_TICKS: Final = 100
"""After this many ticks, a member notes the revision, and checks whether a compaction is due."""

MAX_NOTES: Final = 1000
"""A retention of months would need a million notes. With fewer, versions stay a thousandth of the retention longer."""

PERIODIC: Final = "periodic"


class Upkeep:
    """The caller calls `check` at each tick."""

    def __init__(self, node: Node, store: Store, mode: str, retention: int) -> None:
        """Old versions stay for `retention`: nanoseconds in the mode `periodic`, and otherwise revisions. 0 means
        forever."""
        self._node = node
        self._store = store
        self._mode = mode
        self._retention = retention
        self._ticks = 0
        self._revisions: deque[tuple[int, int]] = deque()
        """Pairs of a time and the revision at that time, for the time of the retention."""

    def check(self) -> None:
        self._ticks += 1
        if self._ticks % COMPACTION_TICKS == 0 and self._retention:
            self._compact()

    def _compact(self) -> None:
        """All members note the revisions, so that a new leader can continue."""
        now_ns, revision = self._node.now_ns(), self._store.revision
        target = revision - self._retention
        if self._mode == PERIODIC:
            if not self._revisions or now_ns - self._revisions[-1][0] >= self._retention // MAX_NOTES:
                self._revisions.append((now_ns, revision))
            target = 0
            while self._revisions[0][0] <= now_ns - self._retention:
                target = self._revisions.popleft()[1]
        if self._node.is_leader and target > max(self._store.keys.compacted, 1):
            self._node.propose(Compact(target), lambda result: None)
