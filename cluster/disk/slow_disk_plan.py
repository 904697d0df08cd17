"""Decides how far a member runs ahead of its disk, and when a leader with a slow disk hands over.

A hanging disk doesn't silence a leader, so the followers don't replace it. Usually that is right: they commit without
that disk. But if the leader can't run ahead, writes wait although the other members could serve them. Then it hands
over. Slowness alone is no reason: if all disks hang, an election can't finish, and reads would stop too.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from cluster.disk.disk_status import DiskStatus
from raft.quorum import majority

MAX_BACKLOG_BYTES: Final = 64 << 20
FREE_SPACE_SHARE: Final = 4
"""The backlog may need a quarter of the free space, which leaves room for the snapshot that replaces it."""

STALLED: Final = 0.3
"""A disk is stalled if a save has been pending for this many election timeouts."""
LAST_RESORT: Final = 5.0
"""After this many election timeouts without a commit, a leader hands over even if the benefit is uncertain: a successor
may reach a voter that seems down, or send a snapshot that this leader can't read."""


class Voter(NamedTuple):
    """Another voter, as the leader sees it. `is_calling` if it is connected to the leader, but not the reverse."""

    id: int
    match: int
    is_silent: bool = False
    is_calling: bool = False
    can_write: bool = True
    needs_snapshot: bool = False


class LeaderFacts(NamedTuple):
    """`save_age` and `commit_stall` are in election timeouts."""

    commit: int
    last_index: int
    save_age: float
    commit_stall: float
    is_backlog_full: bool
    others: Sequence[Voter]


def backlog_limit(status: DiskStatus, free_bytes: int, appended_bytes: int) -> int:
    """The unsaved bytes up to which a member may run ahead. They must fit on the disk later."""
    if not status.should_lead:
        return 0
    limit = min(MAX_BACKLOG_BYTES, free_bytes // FREE_SPACE_SHARE)
    if status.log_limit is not None:
        limit = min(limit, status.log_limit - appended_bytes)
    return max(limit, 0)


def successor(facts: LeaderFacts) -> int | None:
    """The voter that should take over, or None if the leader should stay."""
    has_overflowed = facts.is_backlog_full and facts.save_age >= STALLED
    is_last_resort = facts.commit_stall >= LAST_RESORT
    if not has_overflowed and not is_last_resort and min(facts.save_age, facts.commit_stall) < 1:
        return None
    needed = min(facts.commit + 1, facts.last_index)
    working = [voter for voter in facts.others if voter.match >= needed and voter.can_write and not voter.is_silent]
    # A voter that restarted stays silent, because the leader must save the voter's identity before it connects.
    waiting = [voter for voter in facts.others if voter.is_calling]
    if is_last_resort:
        waiting = [voter for voter in facts.others if voter.is_silent or (voter.needs_snapshot and facts.save_age >= 1)]
    if not working or len(working) + len(waiting) < majority(len(facts.others) + 1):
        return None
    return max(working, key=lambda voter: voter.match).id


def quorum_latency(seconds: Sequence[float]) -> float:
    """The disk latency that a commit can't avoid, given that of each voter."""
    return sorted(seconds)[majority(len(seconds)) - 1] if seconds else 0.0
