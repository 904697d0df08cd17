"""Checks whether a membership change is safe (etcd's `--strict-reconfig-check`). Pure function.

A removal is refused if the reachable members would have no majority afterwards. The cluster would stop, and could not
even undo the change. Adding a member is always safe, because it joins as a learner, and votes only once it has caught
up (`promotion`).
"""

from __future__ import annotations

from collections.abc import Collection

from cluster.errors import NotEnoughStartedMembers, Unhealthy
from raft.messages import ConfChange, ConfChangeType

CAUGHT_UP_ENTRIES = 100
"""A learner may be promoted when it lacks at most this many entries. It gets the rest with the next messages."""


def check_reconfiguration(change: ConfChange, voters: Collection[int], reachable: Collection[int]) -> None:
    """`reachable` includes this member itself. Raises NotEnoughStartedMembers, Unhealthy."""
    if change.type != ConfChangeType.REMOVE or change.node_id not in voters:
        return
    remaining = [voter for voter in voters if voter != change.node_id]
    alive = [voter for voter in remaining if voter in reachable]
    if not remaining:
        raise NotEnoughStartedMembers
    if len(alive) <= len(remaining) // 2:
        raise Unhealthy
