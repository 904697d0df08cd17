"""Keeps the leadership away from a member that can't take writes, such as one with a full disk.

All writes and lease renewals pass the leader. So such a leader hands over, and such a follower starts no election.
It tells the others, so that it is not chosen as a successor. But if no other member wins, it campaigns after all: its
log may be the newest, or all disks may be full, and reads and deletions need a leader, too.
"""

from __future__ import annotations

from typing import Any, Final

from cluster.calls import Respond
from cluster.node import ClusterNode
from cluster.process.logs import get_logger

log = get_logger(__name__)

TOPIC: Final = "unfit"
"""Of the call with which a member tells the others. Older releases know it by this name."""
PATIENCE_TICKS: Final = 3
"""A leader waits this long: deleting old files may help, or the followers' disks may be full, too."""
ELECTIONS: Final = 5
"""For this many election timeouts, a member lets the others try, and a leader rests after a failed handover."""


class DiskHandover:
    """Call `tick` at each tick."""

    def __init__(self, node: ClusterNode, election_ticks: int) -> None:
        self._node = node
        self._election_ticks = election_ticks
        self._ticks = self._leaderless_ticks = self._refusing_leader_ticks = 0
        self._told_at: dict[int, int] = {}
        self._abstains = False
        node.calls.serve(TOPIC, self._hear)

    def full_peers(self) -> frozenset[int]:
        """The members that have said within the last election timeout that they can't take writes."""
        return frozenset(self._told_at)

    def _hear(self, member_id: Any, respond: Respond) -> None:
        if self._node.membership.get(member_id) is not None:
            self._told_at[member_id] = self._ticks
        respond(None)

    def tick(self) -> None:
        node, patience = self._node, ELECTIONS * self._election_ticks
        refuses = not node.disk.should_lead
        self._ticks += 1
        self._told_at = {id_: at for id_, at in self._told_at.items() if self._ticks - at <= self._election_ticks}
        self._leaderless_ticks = 0 if node.lead else self._leaderless_ticks + 1
        abstains = refuses and len(node.membership.voters) > 1 and self._leaderless_ticks < patience
        if abstains != self._abstains:
            self._abstains = abstains
            node.abstain(abstains)
        self._refusing_leader_ticks = self._refusing_leader_ticks + 1 if refuses and node.is_leader else 0
        if self._refusing_leader_ticks >= PATIENCE_TICKS and node.transfer_leadership():
            self._refusing_leader_ticks = -patience
            log.warning("this member can't write to its disk, and hands the leadership over")
        elif refuses and node.can_call:
            own = node.status.member_id
            for member in node.membership.members:
                if member.id != own:
                    node.calls.call(member.id, TOPIC, own, lambda response: None)
