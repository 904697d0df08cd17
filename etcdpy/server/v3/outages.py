"""Measures the *outages* within one term of a leader: the times in which it could commit no renewal.

It refused them, because its disk was full or its ports were closed. Or it *stalled* for an election timeout: an entry
waited for a disk or a quorum, or the process did not run. An idle leader notices a hanging disk only at its next
entry. So such a stall counts up to twice, but not from before the last applied entry.

A cluster that stalls again and again is only slow, and renewals do succeed. Then a stall is an outage only if requests
time out. Otherwise, no lease would ever end on a slow disk.
"""

from __future__ import annotations

from typing import Final

from etcdpy.server.cluster_service import Node

EXCUSED_STALLS: Final = 3
"""After so many stalls, the cluster counts as slow, until it has had none for `CALM_NS`."""
CALM_NS: Final = 60_000_000_000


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
        self._stalls = self._stalled_ns = 0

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
        elif stall_ns > self._election_ns:
            self._stalls = 1 if self.served_ns - self._stalled_ns > CALM_NS else self._stalls + 1
            self._stalled_ns = now_ns
            if self._stalls <= EXCUSED_STALLS or stall_ns > node.request_timeout * 1e9:
                self.unreported_ns += min(2 * stall_ns, now_ns - self._applied_ns) if has_applied else stall_ns
        self.served_ns, self._has_refused = now_ns, False
        if has_applied:
            self._applied_index, self._applied_ns = index, now_ns
