"""The regular work of the versioned store: ending leases, compacting, and freeing memory.

The leader proposes commands for the first two, so all members agree. Each member frees its own memory, in portions of
less than a millisecond.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from cluster.errors import ClusterError
from etcdpy.cluster_service import Node
from etcdpy.v3.commands import Compact, LeaseExpire
from etcdpy.v3.store.store import Store

EXPIRED_AT_ONCE: Final = 1000
REPEAT_TICKS: Final = 10
"""A proposal without a result is repeated after this time."""

TRIMMED_AT_ONCE: Final = 200
"""A member frees this many old versions at a time, so that clients don't wait longer than a millisecond."""

COMPACTION_TICKS: Final = 100
"""After this many ticks, a member notes the revision, and checks whether a compaction is due."""

PERIODIC: Final = "periodic"


class Upkeep:
    """The caller calls `check` at each tick."""

    def __init__(
        self,
        node: Node,
        store: Store,
        election_timeout_ms: int,
        mode: str,
        retention: int,
        call_later: Callable[[float, Callable[[], None]], object],
    ) -> None:
        """Old versions stay for `retention`: nanoseconds in the mode `periodic`, and otherwise revisions. 0 means
        forever."""
        self._node = node
        self._call_later = call_later
        self._store = store
        self._election_timeout_ns = election_timeout_ms * 1_000_000
        self._mode = mode
        self._retention = retention
        self._leader_since_ns = 0
        self._ticks = 0
        self._ticks_to_wait = 0
        self._revisions: deque[tuple[int, int]] = deque()
        """Pairs of a time and the revision at that time, for the time of the retention."""
        self._trims = False

    def check(self) -> None:
        self._ticks += 1
        if not self._trims and self._store.keys.cut < self._store.keys.compacted:
            self._trims = True
            self._trim()
        if self._ticks % COMPACTION_TICKS == 0 and self._retention:
            self._compact()
        self._expire_leases()

    def _expire_leases(self) -> None:
        if not self._node.is_leader:
            self._leader_since_ns = 0
            return
        now_ns = self._node.now_ns()
        self._leader_since_ns = self._leader_since_ns or now_ns
        if self._ticks_to_wait:
            self._ticks_to_wait -= 1
            return
        leases = self._store.keys.leases
        due = leases.due(now_ns, self._leader_since_ns, self._election_timeout_ns, EXPIRED_AT_ONCE)
        if due:
            self._ticks_to_wait = REPEAT_TICKS
            self._node.propose(LeaseExpire(due), self._expired)

    def _expired(self, result: Any) -> None:
        if not isinstance(result, ClusterError):
            self._ticks_to_wait = 0

    def _compact(self) -> None:
        """All members note the revisions, so that a new leader can continue."""
        now_ns, revision = self._node.now_ns(), self._store.revision
        target = revision - self._retention
        if self._mode == PERIODIC:
            self._revisions.append((now_ns, revision))
            target = 0
            while self._revisions[0][0] <= now_ns - self._retention:
                target = self._revisions.popleft()[1]
        if self._node.is_leader and target > max(self._store.keys.compacted, 1):
            self._node.propose(Compact(target), lambda result: None)

    def _trim(self) -> None:
        self._trims = self._store.trim(TRIMMED_AT_ONCE)
        if self._trims:
            self._call_later(0, self._trim)
