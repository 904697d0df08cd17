"""Decides whether a base is the cluster's state. It is the state of one member, and that member may have differed.

The members find that out some time later, and raise the alarm CORRUPT. So a base is *doubted* if an alarm in it, or at
any later time, may name its member. It is also doubted if its replay doesn't give the revisions that were recorded.

The member may have been right when it sent the base. So a doubted base is still used if a *witness* confirms it: a
later base without doubt, whose state the replay gives. For example, m1 sends a base on Monday, and is named on Tuesday.
Then `follow` takes a base from m2. If Monday's base and the log lead to that state, Monday can be restored.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.alarms import KnownAlarms, alarms_in_log
from etcdpy.recovery.archive.bases import named_in
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.archive.playback import Playback
from etcdpy.recovery.archive.timeline import Base, Span
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.member.corruption_check import UNKNOWN_MEMBER, is_named


class _Raised(NamedTuple):
    """`place` has the position of the timeline in the survey, and the Raft index."""

    place: tuple[int, int]
    member: int


class Trust:
    """The methods raise DataCorrupt, InvalidSnapshot, OSError."""

    def __init__(self, survey: Survey, progress: Progress, known: KnownAlarms | None = None) -> None:
        self._timelines = survey.all_timelines  # a timeline that is restored alone may have its alarm in a later one
        self._progress = progress
        self._alarms_in_log = known.in_log if known else alarms_in_log
        self._found: dict[int, tuple[tuple[int, int], list[_Raised]]] = {}  # by cluster id: from where on, and what

    def doubt(self, base: Base) -> str:
        """Why the alarms cast doubt on it, or an empty text. Reads the whole log after it."""
        named = [*named_in(base.path, base.header), *(one.member for one in self._raised_after(base))]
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
        is_after_alarm = any(one.place <= self._place(witness) for one in self._raised_after(base))
        return (len(members) == 2 or is_after_alarm) and not self.doubt(witness)

    def _hash(self, span: Span, base: Base, index: int) -> list[int]:
        """That which the members compare."""
        playback = Playback(span, base, self._progress)
        playback.run(index=index)
        found = playback.machine.begin_hash()
        while found.is_open:
            found.step()
        result = [*found.outline, *found.parts]
        del playback, found
        gc.collect()  # so that the memory needn't hold two states
        return result

    def _place(self, base: Base) -> tuple[int, int]:
        return [timeline.path for timeline in self._timelines].index(base.path.parent), base.raft_index

    def _raised_after(self, base: Base) -> list[_Raised]:
        place, cluster_id = self._place(base), base.header.cursor.cluster_id
        if cluster_id not in self._found or place < self._found[cluster_id][0]:
            self._found[cluster_id] = place, list(self._search(cluster_id, place))
        return [one for one in self._found[cluster_id][1] if one.place > place]

    def _search(self, cluster_id: int, start: tuple[int, int]) -> Iterator[_Raised]:
        """Also in later timelines and in the headers of bases, because the entry of the alarm may be in a gap."""
        for number, timeline in enumerate(self._timelines):
            if number < start[0] or not timeline.marks or timeline.marks[0].cursor.cluster_id != cluster_id:
                continue
            for index, alarm in self._alarms_in_log(timeline.segments, start[1] if number == start[0] else 0):
                if alarm.raises:
                    yield _Raised((number, index), alarm.member)
            for base in (base for span in timeline.spans for base in span.bases):
                yield from (_Raised((number, base.raft_index), member) for member in base.header.named or ())
