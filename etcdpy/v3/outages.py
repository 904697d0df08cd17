"""Measures the *outages* within one term of a leader: the times in which it could commit no renewal.

It refused them, because its disk was full or its ports were closed. Or it *stalled* for an election timeout: an entry
waited for a disk or a quorum, or the process did not run. An idle leader notices a hanging disk only at its next
entry. So such a stall counts up to twice, but not from before the last applied entry.

Each outage is reported in the log. If the report stalls, too, the cluster is only slow, and renewals do succeed. Then a
stall is an outage only if requests time out. Otherwise, no lease would ever end on a slow disk.
"""

from __future__ import annotations

from typing import Final

from etcdpy.cluster_service import Node

SLOW_FOR_NS: Final = 60_000_000_000
"""After a report that has stalled, the cluster counts as slow for this time."""


class Outages:
    """`served_ns` is the last time at which the leader worked. `unreported_ns` is the length of the outages before
    that, as far as the log lacks them."""

    def __init__(self, node: Node, election_ns: int) -> None:
        self.served_ns = node.now_ns()
        self.unreported_ns = 0
        self._node = node
        self._election_ns = election_ns
        self._applied_index = node.status.applied_index
        self._applied_ns = self.served_ns
        self._has_refused = False
        self._slow_until_ns = 0

    def observe(self, refuses: bool) -> None:
        """Call this at each tick, and before each use of the attributes."""
        node = self._node
        if refuses:
            self._has_refused = True
            return
        now_ns, index = node.now_ns(), node.status.applied_index
        has_applied = index > self._applied_index
        if index < node.last_index and not has_applied:
            return
        stall_ns = now_ns - self.served_ns
        if self._has_refused:
            self.unreported_ns += stall_ns
        elif stall_ns > (node.request_timeout * 1e9 if now_ns < self._slow_until_ns else self._election_ns):
            self.unreported_ns += min(2 * stall_ns, now_ns - self._applied_ns) if has_applied else stall_ns
        self.served_ns, self._has_refused = now_ns, False
        if has_applied:
            self._applied_index, self._applied_ns = index, now_ns

    def reported(self, outage_ns: int, until_ns: int) -> None:
        """Call this when the report about the time before `until_ns` is applied."""
        self.unreported_ns -= outage_ns
        now_ns = self._node.now_ns()
        if now_ns - until_ns <= self._election_ns:
            self._slow_until_ns = 0
        elif outage_ns or now_ns < self._slow_until_ns:
            self._slow_until_ns = now_ns + SLOW_FOR_NS
