"""Promotes learners to voters when they have nearly all entries (Raft thesis, section 4.2.1).

If a new member became a voter immediately, the majority would include it before it can acknowledge entries. For
example, a cluster of one would stop until its second member has started and received all data.
"""

from __future__ import annotations

from cluster.errors import ClusterError
from cluster.members.membership import MembershipError
from cluster.members.reconfiguration import CAUGHT_UP_ENTRIES
from cluster.node import ClusterNode
from raft.messages import ConfChangeType, Role
from raft.rawnode import RawNode


class Promotion:
    """Call `check` at each tick. While there is a learner, call it after each `Ready`, too, to avoid a delay."""

    def __init__(self, node: ClusterNode, raw: RawNode) -> None:
        self._node = node
        self._raw = raw
        self._under_way = False

    def check(self) -> None:
        """Proposes the promotion of one learner, if this member is the leader and a learner is ready."""
        if self._under_way or self._raw.role != Role.LEADER or not self._raw.conf_state.learners:
            return
        status = self._raw.status()
        for learner in self._raw.conf_state.learners:
            progress, member = status.progress[learner], self._node.membership.get(learner)
            if member and member.stays_learner:
                continue
            # A new member counts as active before its first answer, so this also checks `match`.
            has_answered = progress.recent_active and progress.match > 0
            if member and has_answered and status.last_index - progress.match <= CAUGHT_UP_ENTRIES:
                self._under_way = True
                self._node.change_membership(ConfChangeType.ADD_VOTER, member, self._done)
                return

    def _done(self, result: MembershipError | ClusterError | None) -> None:
        self._under_way = False
