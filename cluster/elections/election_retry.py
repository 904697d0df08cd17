"""Retries a failed election once, without waiting for another election timeout.

The first election after the loss of a leader can fail: two members split the votes, or a voter ignores the request
because its own timeout ends a moment later. Writes would then wait for up to four election timeouts. So the connected
voters take turns, in the order of their ids, as in `first_election`. Further attempts wait for raft's own timeout, so
elections over slow links can finish.
"""

from __future__ import annotations

from typing import Final

from cluster.elections.first_election import TICKS_PER_TURN
from cluster.node import ClusterNode
from raft.messages import Role

SLOW_SAVE_SECONDS: Final = 0.1


class ElectionRetry:
    """Call `check` at each tick."""

    def __init__(self, node: ClusterNode) -> None:
        self._node = node
        self._ticks = 0
        self._may_retry = False

    def check(self) -> None:
        status = self._node.status
        if status.lead:
            self._ticks, self._may_retry = 0, True
        elif self._may_retry and status.role != Role.FOLLOWER:
            if self._node.saves.pending_seconds > SLOW_SAVE_SECONDS:
                self._may_retry = False  # the election is slow, not failed, and a retry would discard its votes
                return
            self._ticks += 1
            connected = self._node.reachable().intersection(self._node.membership.voters)
            if self._ticks > TICKS_PER_TURN * sum(voter <= status.member_id for voter in connected):
                self._may_retry = False
                self._node.campaign()
