"""Decides whether a base is the cluster's state. It is the state of one member, and that member may have differed.

The members find that out some time later, and raise the alarm CORRUPT. So a base is *doubted* if an alarm in it, or at
any later time, may name its member. It is also doubted if its replay doesn't give the revisions that were recorded.

The member may have been right when it sent the base. So a doubted base is still used if a *witness* confirms it: a
later base without doubt, whose state the replay gives. For example, m1 sends a base on Monday, and is named on Tuesday.
Then `follow` takes a base from m2. If Monday's base and the log lead to that state, Monday can be restored.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import dropwhile

from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.alarms import KnownAlarms
from etcdpy.recovery.archive.bases import named_in
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.archive.playback import Playback
from etcdpy.recovery.archive.timeline import Base, Span
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.member.corruption_check import UNKNOWN_MEMBER, is_named


class Trust:
    """The methods raise DataCorrupt, InvalidSnapshot, OSError."""

    def __init__(self, survey: Survey, progress: Progress, known: KnownAlarms | None = None) -> None:
        self._timelines = survey.all_timelines  # a timeline that is restored alone may have its alarm in a later one
        self._progress = progress
        self._alarms = known or KnownAlarms(skips_damage=False)

    def doubt(self, base: Base) -> str:
        """Why the alarms cast doubt on it, or an empty text. Reads the whole log after it."""
        named = [*named_in(base.path, base.header), *(member for _, member in self._raised_after(base))]
        if not is_named(base.header.member, named):
            return ""
        if base.header.member in set(named) - {UNKNOWN_MEMBER}:
            return f"it is from the member {base.header.member:x}, which the alarm CORRUPT has named"
        return "it may be from the member for which the alarm CORRUPT was raised"

    def is_confirmed(self, span: Span, base: Base) -> bool:
        for witness in span.bases:
            with suppress(DataCorrupt):
                if witness.raft_index > base.raft_index and self._is_independent(base, witness):
                    return self._hash(span, witness, witness.raft_index) == self._hash(span, base, witness.raft_index)
        return False

    def _is_independent(self, base: Base, witness: Base) -> bool:
        """Two bases of one member agree with each other, even if it differs. After an alarm, no such member gives a
        base without doubt."""
        members = {base.header.member, witness.header.member} - {UNKNOWN_MEMBER}
        is_after_alarm = any(index <= witness.raft_index for index, _ in self._raised_after(base))
        return (len(members) == 2 or is_after_alarm) and not self.doubt(witness)

    def _hash(self, span: Span, base: Base, index: int) -> list[int]:
        """That which the members compare."""
        found = Playback(span, base, self._progress).run(index=index).machine.begin_hash()
        while found.is_open:
            found.step()
        return [*found.outline, *found.parts]

    def _raised_after(self, base: Base) -> Iterator[tuple[int, int]]:
        """The Raft index and the member of each alarm in its history. Also from later timelines and from the headers
        of bases, because the entry of the alarm may be in a gap."""
        for timeline in dropwhile(lambda one: one.path != base.path.parent, self._timelines):
            is_same_cluster = timeline.marks and timeline.marks[0].cursor.cluster_id == base.header.cursor.cluster_id
            if is_same_cluster and base.header.label.history in (0, timeline.label.history):
                in_log = self._alarms.in_log(timeline.segments, base.raft_index)
                yield from ((index, alarm.member) for index, alarm in in_log if alarm.raises)
                for later in timeline.headers.values():
                    if (index := later.cursor.raft_index) > base.raft_index:
                        yield from ((index, member) for member in later.named or ())
