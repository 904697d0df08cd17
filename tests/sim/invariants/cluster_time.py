"""Cluster time (cluster/clock.py): with any leaders, it is never faster than the fastest member's clock. It never goes
back in the log, or for a leader. Otherwise, keys would expire early. A leader reads its wall clock only if a majority
has forgotten the time. Then the time may jump forward by any amount."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.state_machine import Position
from raft.messages import Role

from ..quorum import is_majority

LEADER = Role.LEADER

TOLERANCE_NS = 2_000_000


class ClusterTime:
    """`_at` is the last time when a leader read its wall clock. `_ahead` is how far the cluster time could be ahead of
    true time then. `_stamps` has the time of each raft index.
    """

    def __init__(self, watch: Any) -> None:
        self._watch = watch
        self._world = watch.world
        self._ahead = self._at = 0
        self._now: dict[Any, tuple[int, int]] = {}
        self._stamps: dict[int, int] = {}
        self._latest = 0, 0
        self._told: dict[tuple[Any, int], int] = {}

    def stamped(self, member: Any, stamp_ns: int) -> None:
        if not self._leads(member):
            return
        allowed = self._ceiling()
        ahead = stamp_ns - self._world.now
        if ahead > allowed:
            text = f"{member} stamps an entry {(ahead - allowed) / 1e9:.3f} s ahead of the time that was known"
            self._world.fail("cluster time", text)

    def _leads(self, member: Any) -> bool:
        """Whether no other member has a later term. The entries of an outdated leader don't count."""
        return all(other.raw.term <= member.raw.term for other in self._world.running())

    def _ceiling(self) -> int:
        passed: int = self._world.now - self._at
        rate_ppm: int = self._world.plan.rate_ppm
        return self._ahead + passed * rate_ppm // 1_000_000 + TOLERANCE_NS

    def assumed_time(self, member: Any, now_ns: int) -> None:
        """This is allowed if only a minority knows the time."""
        if now_ns < member.applier.stamp_ns:
            self._world.fail("cluster time", f"{member} leads with a time before that of its applied entries")
        if not self._leads(member):
            return
        knowing = [other.id for other in self._world.running() if other.cluster_clock.is_known]
        if is_majority(knowing, member.raw.conf_state.voters):
            self._world.fail("cluster time", f"{member} reads its wall clock, but a majority knows the time")
        self._ahead = max(now_ns - self._world.now, self._ceiling())
        self._at = self._world.now

    def clocks_compared(self, earliest_ns: int) -> None:
        """If a fast clock meets only other wrong ones, no voter has the right time."""
        if self._world.faults.had_fast_clock and earliest_ns - self._world.now > self._ceiling():
            self._ahead, self._at = earliest_ns - self._world.now, self._world.now
            self._watch.time_lost_at = self._world.now

    def stepped(self, member: Any, raft: Any, message: Any) -> None:
        if message.stamp_ns and (message.sender, message.term) == (raft.lead, raft.term):
            self._told[member, member.life] = message.term

    def ticked(self, member: Any, raft: Any) -> None:
        if member.cluster_clock.reading.heard_term < self._told.get((member, member.life), 0):
            self._world.fail("cluster time", f"{member} has not adopted the time that its leader sent")
        if raft.role != LEADER:
            return
        term, before = self._now.get(member, (0, 0))
        now = member.cluster_clock.now_ns()
        if term == raft.term and now < before:
            self._world.fail("cluster time", f"{member}'s time goes back by {(before - now) / 1e9:.3f} s")
        self._now[member] = raft.term, now

    def applied(self, member: Any, commands: Sequence[Any], position: Position, results: Sequence[Any]) -> None:
        index, stamp = position.raft_index, position.now_ns
        if self._stamps.setdefault(index, stamp) != stamp:
            self._world.fail("cluster time", f"{member} applies {index} at {stamp}, others at {self._stamps[index]}")
        if index > self._latest[0]:
            if stamp < self._latest[1]:
                self._world.fail("cluster time", f"{member} applies {index} at a time before that of {self._latest[0]}")
            self._latest = index, stamp
