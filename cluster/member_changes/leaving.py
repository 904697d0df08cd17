"""Decides when a removed member may stop: when another member knows that the removal is committed.

A leader that removes itself is the first one that knows it, and may lose its leadership before any other member does.
If it stopped then, the others might need its vote forever. This would happen in a cluster of two. So the member waits
until another leader has sent a commit index that includes the removal. If raft sends it no more messages, the transport
informs it (HTTP 410), as soon as a peer has applied the removal.
"""

from __future__ import annotations

from cluster.applier import Applier
from cluster.members.membership import Membership
from raft.rawnode import RawNode


class Leaving:
    """Call `check` after each `Ready`, once this member is removed."""

    def __init__(self, raw: RawNode, membership: Membership, applier: Applier) -> None:
        self._raw = raw
        self._membership = membership
        self._applier = applier
        self._removed_at = 0

    def check(self) -> bool:
        """Whether this member was removed and may stop."""
        if self._raw.id not in self._membership.removed:
            return False
        self._removed_at = self._removed_at or self._applier.applied_index
        return self._raw.received_commit >= self._removed_at
