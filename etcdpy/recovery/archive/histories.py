"""Finds out whether the files of a folder are from more than one run of a backup.

The timelines of an archive follow each other, so the last one has the present state. If a drill's folder is synced to
the place of the real one, the last timeline may be the drill's. Nothing tells which one the user wants, so a restore
must refuse. The labels decide. The files of release 0.5 have none, so their numbers, cursors and times must do.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from cluster.committed_log import Cursor
from etcdpy.recovery.archive.segments import UNLABELLED
from etcdpy.recovery.archive.timeline import Mark, Timeline
from etcdpy.recovery.moments import show
from etcdpy.server.v2.store.store import RESTORED_INDEX_STEP

STAMP_STEP_BACK_NS: Final = 10**9
"""The first entry of a term has the time of the previous leader, whose clock may have been a little ahead."""


def find_mix(timelines: Sequence[Timeline]) -> str:
    """A line that names two histories, or an empty one."""
    readable = [timeline for timeline in timelines if timeline.marks]
    for timeline in readable:
        if marks := _contradiction(timeline):
            names = " and ".join(f"{mark.path} ({_describe(mark, mark)})" for mark in marks)
            return f"files of two histories are mixed: {names}. Copy each backup to a place of its own"
    for older, newer in pairwise(readable):
        if not _follows(older, newer):
            return f"two histories are mixed: {_name(older)} and {_name(newer)}. Give one of these subfolders"
    return ""


def describe_gaps(timelines: Sequence[Timeline]) -> list[str]:
    """A line for each timeline but the first. No file proves that its cluster is the real one: a drill's can have the
    same id, and an index and a revision that fit. A refusal would hit sound folders, so the user must decide. The
    files only choose between a note and a warning."""
    pairs, lines = list(pairwise(timeline for timeline in timelines if timeline.marks)), []
    for place, (older, newer) in enumerate(pairs):
        if _fits(older, newer) or (_was_known_to_its_end(older, newer) and not _is_resumed(older, pairs[place + 1 :])):
            news = f"The log begins anew in {_name(newer)}, after a gap behind {_name(older)}"
        else:
            news = f"Warning: nothing shows that the history in {_name(newer)} has replaced that in {_name(older)}"
        lines.append(f"{news}. If one is from a drill, or began without the data, restore only the other subfolder.")
    return lines


def _fits(older: Timeline, newer: Timeline) -> bool:
    """Whether one cluster may have gone on. Most restores make the revision jump."""
    last, first = older.marks[-1], newer.marks[0]
    return _may_lead_to(last.cursor, first.cursor) and 0 <= first.revision - last.revision < RESTORED_INDEX_STEP // 2


def _is_resumed(older: Timeline, later_pairs: Sequence[tuple[Timeline, Timeline]]) -> bool:
    """Whether a later timeline returns to the older one's history, so that those between them may be a drill's."""
    return any(_fits(older, later) and not _fits(before, later) for before, later in later_pairs)


def _was_known_to_its_end(older: Timeline, newer: Timeline) -> bool:
    """Whether the `follow` that began the newer timeline has seen the older one, and nothing has been added since."""
    label = newer.marks[0].label
    is_linked = label != UNLABELLED and label.parent == older.marks[-1].label.timeline
    return is_linked and not (label.parent_end and any(mark.time > label.parent_end for mark in older.marks))


def _contradiction(timeline: Timeline) -> tuple[Mark, Mark] | None:
    """Equal labels are not enough: a clone of the cluster may have continued a copy of the timeline."""
    for one, other in pairwise(timeline.marks):
        if one.label != other.label or not _may_lead_to(one.cursor, other.cursor):
            return one, other
    for before, after in pairwise(timeline.segments):
        if before.first != after.first and before.last.cursor.raft_index > after.first.cursor.raft_index:
            return before.mark(before.last), after.mark(after.first)
    return None


def _follows(older: Timeline, newer: Timeline) -> bool:
    last, first = older.marks[-1], newer.marks[0]
    distance = _number(newer) - _number(older)
    if not distance:
        return False
    if first.label == UNLABELLED:  # times overlap within one history only after a clock was set back
        return last.label == UNLABELLED and (last.time <= first.time or _may_lead_to(last.cursor, first.cursor))
    if last.label != UNLABELLED and last.label.archive != first.label.archive:
        return False
    end = first.label.parent_end
    if end and any(segment.last.time > end for segment in older.segments):
        return False  # a drill has continued a copy of the folder, while the original went on
    if end and any(_is_beside(mark, first) for mark in older.marks if mark.time > max(end, first.time)):
        return False  # the same, but only the original's bases have been copied since
    return distance > 1 or first.label.parent == last.label.timeline  # the timelines between them may be lost


def _is_beside(one: Mark, other: Mark) -> bool:
    """A base may still arrive while the next timeline begins. But then, both are from one history."""
    return not _may_lead_to(one.cursor, other.cursor) and not _may_lead_to(other.cursor, one.cursor)


def _may_lead_to(one: Cursor, other: Cursor) -> bool:
    if one.cluster_id != other.cluster_id or one.raft_index > other.raft_index:
        return False
    if one.raft_index == other.raft_index:
        return one == other
    return (one.term, one.stamp_ns) <= (other.term, other.stamp_ns + STAMP_STEP_BACK_NS)


def _number(timeline: Timeline) -> int:
    return int(timeline.path.name.partition("-")[0])


def _name(timeline: Timeline) -> str:
    return f"{timeline.path} ({_describe(timeline.marks[0], timeline.marks[-1])})"


def _describe(first: Mark, last: Mark) -> str:
    times = show(first.time) if first is last else f"{show(first.time)} to {show(last.time)}"
    return f"cluster {first.cursor.cluster_id:x}, {times}"
