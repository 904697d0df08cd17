"""The regular work of the versioned store that the leader proposes, so that all members agree: ending leases, and
compacting."""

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
        self._looks_again = False

    def check(self) -> None:
        self._ticks += 1
        if self._ticks % COMPACTION_TICKS == 0 and self._retention:
            self._compact()
        if not self._node.is_leader:
            self._leader_since_ns = 0
        if self._ticks_to_wait:
            self._ticks_to_wait -= 1
        else:
            self._expire_leases()

    def _expire_leases(self) -> None:
        if not self._node.is_leader:
            return
        now_ns = self._node.now_ns()
        self._leader_since_ns = self._leader_since_ns or now_ns
        leases = self._store.keys.leases
        due = leases.due(now_ns, self._leader_since_ns, self._election_timeout_ns, EXPIRED_AT_ONCE)
        if due:
            self._ticks_to_wait = REPEAT_TICKS
            self._node.propose(LeaseExpire(due), self._expired)
        else:
            self._look_again()

    def _expired(self, result: Any) -> None:
        if not isinstance(result, ClusterError):
            self._ticks_to_wait = 0
            self._look_again()

    def _look_again(self) -> None:
        """Many leases take several slices, which don't wait for ticks."""
        if not self._looks_again and self._store.keys.leases.has_due(self._node.now_ns()):
            self._looks_again = True
            self._call_later(0, self._next_leases)

    def _next_leases(self) -> None:
        self._looks_again = False
        if not self._ticks_to_wait:
            self._expire_leases()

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
