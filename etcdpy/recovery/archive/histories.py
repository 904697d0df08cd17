"""Sorts the timelines of a folder into histories.

A folder may have the backups of several clusters: the real one, one that came back empty, a drill's. Each file has the
id of its history (`cluster/members/cluster_version.py`), and other ids mean other histories. So does a log that has
diverged, because a copy of a member's files has the id, too. Before version 0.7 there is no id: only the log counts.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from operator import ne
from typing import Final

from cluster.committed_log import Cursor
from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.timeline import Mark, Segment, Timeline
from etcdpy.server.revision_jump import FIXED_STEP

STAMP_STEP_BACK_NS: Final = 10**9
"""The first entry of a term has the time of the previous leader, whose clock may have been a little ahead."""


def find_histories(timelines: Sequence[Timeline]) -> dict[str, list[Timeline]]:
    """The readable timelines by the name of their history: its id, or without one of its own, its first subfolder."""
    groups: list[list[Timeline]] = []
    for timeline in (one for one in timelines if one.marks):
        if group := next((one for one in reversed(groups) if _continues(one[-1], timeline)), None):
            group.append(timeline)
        else:
            groups.append([timeline])
    ids = [group[-1].label.history for group in groups]
    return {
        f"{id:016x}" if id and ids.count(id) == 1 else group[0].path.resolve().name: group
        for id, group in zip(ids, groups, strict=True)
    }


def find_mix(timelines: Sequence[Timeline]) -> str:
    """A line that names two files which don't belong into one subfolder, or an empty one."""
    for marks in filter(None, map(_contradiction, timelines)):
        names = " and ".join(f"{mark.path} (cluster {mark.cursor.cluster_id:x})" for mark in marks)
        return f"files of two histories are mixed: {names}. Copy each backup to a place of its own"
    return ""


def _continues(older: Timeline, newer: Timeline) -> bool:
    last, first = older.marks[-1], newer.marks[0]
    if older.label.branch != newer.label.branch or not _may_lead_to(last.cursor, first.cursor):
        return False
    if older.label.history:
        has_diverged = any(header.terms.rules_out(*last.cursor[1:]) for header in newer.headers.values())
        return older.label.history == newer.label.history and not has_diverged
    return 0 <= first.revision - last.revision < FIXED_STEP // 2  # a restore makes the revision jump


def _contradiction(timeline: Timeline) -> tuple[Mark, Mark] | None:
    for one, other in pairwise(timeline.marks):
        if one.label.timeline != other.label.timeline or not _may_lead_to(one.cursor, other.cursor):
            return one, other
    for one, other in pairwise(mark for mark in timeline.marks if mark.label.history):
        if one.label != other.label:
            return one, other
    for before, after in pairwise(timeline.segments):
        overlaps = before.last.cursor.raft_index > after.first.cursor.raft_index
        if overlaps and (before.first != after.first or _have_other_entries(before, after)):
            return before.marks()[-1], after.marks()[0]
    return None


def _have_other_entries(*copies: Segment) -> bool:
    entries = [(row[1:] for record in one.records() for row in record.rows()) for one in copies]
    with suppress(DataCorrupt):  # a restore reports it
        return any(map(ne, *entries))
    return False


def _may_lead_to(one: Cursor, other: Cursor) -> bool:
    if one.cluster_id != other.cluster_id or one.raft_index > other.raft_index:
        return False
    if one.raft_index == other.raft_index:
        return one == other
    return (one.term, one.stamp_ns) <= (other.term, other.stamp_ns + STAMP_STEP_BACK_NS)
