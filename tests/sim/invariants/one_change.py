"""One configuration change at a time (thesis, section 4.1; Ongaro, raft-dev, July 2015): a leader appends a membership
change only when every earlier one is committed and it has itself committed an entry of its term. Each configuration
differs from the one before by at most one voter, and all members have the same sequence of configurations. Only then,
the majorities overlap (paper, section 6). A removed member never returns."""

from __future__ import annotations

from typing import Any

from raft.messages import ConfState, Entry, Role

LEADER = Role.LEADER


class OneChange:
    """`configurations` has the result of each change, by its index in the log."""

    def __init__(self, watch: Any) -> None:
        self._watch = watch
        self._world = watch.world
        self._looked: dict[tuple[Any, int], int] = {}
        self.configurations: dict[int, ConfState] = {}
        self._with_successors: dict[int, ConfState] = {}
        self._last_change: dict[Any, tuple[int, int]] = {}
        self._gone: dict[int, int] = {}

    def after_step(self, member: Any, raft: Any) -> None:
        if raft.role == LEADER:
            self._look_at_new_entries(member, raft)

    def _look_at_new_entries(self, member: Any, raft: Any) -> None:
        log, key = raft.log, (member, raft.term)
        looked = self._looked.get(key, raft.term_start - 1)
        if looked >= log.last_index:
            return
        self._looked[key] = log.last_index
        for entry in member.changes_in_log(looked + 1, log.last_index):
            self._appended(member, raft, entry)

    def _appended(self, member: Any, raft: Any, entry: Entry) -> None:
        if not raft.committed_in_term:
            text = f"{member} appends a change at {entry.index} before it committed anything in term {raft.term}"
            self._world.fail("one change", text)
        for other in member.changes_in_log(raft.log.commit + 1, entry.index - 1):
            self._world.fail("one change", f"{member} appends a change at {entry.index} while {other.index} is pending")

    def configured(self, member: Any, index: int, before: ConfState, after: ConfState) -> None:
        is_second = self._last_change.get(member) == (member.life, index)  # a replacement adds its learner
        self._last_change[member] = member.life, index
        if is_second and before.voters != after.voters:
            self._world.fail("one change", f"{member}: entry {index} changes the voters twice")
        known = (self._with_successors if is_second else self.configurations).setdefault(index, after)
        if known != after:
            self._world.fail("one change", f"{member} has {after} after entry {index}, another member {known}")
        self._check_membership(member, after)
        if len(set(before.voters) ^ set(after.voters)) > 1:
            self._world.fail("one change", f"{member}: {before} became {after} at once")
        self._check_removed(member, index, set(before.voters + before.learners), after)

    def restored(self, member: Any, snapshot: Any) -> None:
        if snapshot.index == 0:  # a joining member knows the others, but raft doesn't yet
            return
        self._check_membership(member, snapshot.conf_state)
        pending = member.raw._raft.log.unstable.snapshot
        if pending in (None, snapshot):  # otherwise, raft has adopted a newer snapshot that arrived during the save
            self._check_membership(member, member.raw.conf_state)

    def _check_membership(self, member: Any, current: ConfState) -> None:
        """Raft and the state machine must have the same members."""
        voters = member.membership.voters
        learners = [each.id for each in member.membership.members if each.is_learner]
        if sorted(voters) != sorted(current.voters) or sorted(learners) != sorted(current.learners):
            self._world.fail("one change", f"{member} has {current}, its membership {voters} and learners {learners}")

    def _check_removed(self, member: Any, index: int, before: set[int], current: ConfState) -> None:
        now = set(current.voters + current.learners)
        for gone in before - now:
            self._gone.setdefault(gone, index)
        back = [id_ for id_ in now if self._gone.get(id_, index) < index]
        if back:
            self._world.fail("one change", f"{member}: entry {index} brings removed members back: {back}")
