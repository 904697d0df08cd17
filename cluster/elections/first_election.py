"""Starts the first election after a start without waiting for an election timeout.

A member that has just started knows no leader. Normally, it would wait for an election timeout before it becomes a
candidate. Here, it becomes one as soon as a majority is connected. This is safe, because pre-vote protects an existing
leader. The members take turns in the order of their ids, so that members with the same start time don't split the
votes. (etcd has `--initial-election-tick-advance` for the same purpose.)
"""

from __future__ import annotations

from cluster.node import ClusterNode

TICKS_PER_TURN = 3
"""Within this time, an election succeeds or fails, before it is the next member's turn."""


class FirstElection:
    """Call `check` at each tick."""

    def __init__(self, node: ClusterNode) -> None:
        self._node = node
        self._ticks = 0
        self._over = False

    def check(self) -> None:
        """Starts one election when it is this member's turn, unless there is a leader before."""
        if self._over:
            return
        status, voters = self._node.status, self._node.membership.voters
        if status.lead or status.member_id not in voters:
            self._over = True
        elif len(self._node.reachable().intersection(voters)) > len(voters) // 2:
            if self._ticks >= TICKS_PER_TURN * voters.index(status.member_id):
                self._node.campaign()
                self._over = True
            self._ticks += 1
