"""Decides when an archive needs a new base, and deletes what `--keep` no longer needs.

Age is not read from a clock, because one that is 30 days ahead would make the whole archive old. A moment is as old as
the log that was recorded after it. Each log file counts with its length by the clock of `follow`, or by the cluster's
clock if that is less, and never with much more than a file can cover: both may be the clock of one machine.

The oldest kept moment needs a base before it. If an alarm casts doubt on that base (`trust.py`), a restore falls back
on an earlier one, so that one stays, too. This reaches back at most twice `--keep`: alarms that come again and again
may doubt every base, and must not fill the disk.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from itertools import pairwise
from typing import Final

from etcdpy.recovery.archive.alarms import KnownAlarms
from etcdpy.recovery.archive.bases import BASE, read_base
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.archive.histories import find_histories
from etcdpy.recovery.archive.timeline import Base, Segment, Span, log_files, numbered
from etcdpy.recovery.archive.trust import Trust
from etcdpy.recovery.moments import SECOND
from etcdpy.recovery.snapshot_file import InvalidSnapshot, no_progress

SEGMENT_LENGTH: Final = 60 * SECOND
BASE_INTERVAL: Final = 24 * 3600 * SECOND
REPLAYED_BYTES: Final = 64 << 20
"""With more log than this, and than twice its base, a new base shortens a restore."""

_DELETED: Final = "deleted.tmp"


def segment_length(keep: int) -> int:
    return min(keep // 4, SEGMENT_LENGTH)


def needs_base(survey: Survey, keep: int) -> bool:
    if not survey.reaches_end:
        return True
    span = survey.spans[-1]
    base, log_bytes = span.bases[-1], 0
    if base.raft_index == span.last.cursor.raft_index:
        return False
    for segment in span.segments:
        with suppress(FileNotFoundError):
            log_bytes += segment.path.stat().st_size if segment.first.time >= base.time else 0
    is_old = span.last.time - base.time >= min(keep // 2, BASE_INTERVAL)
    return is_old or log_bytes > max(REPLAYED_BYTES, 2 * base.path.stat().st_size)


def prune(survey: Survey, keep: int, alarms: KnownAlarms | None = None) -> None:
    """The last `keep` microseconds of the log stay. So a new, empty cluster doesn't displace the previous timeline
    until its own log is that long. Raises OSError, DataCorrupt, InvalidSnapshot."""
    if survey.mix:
        raise InvalidSnapshot(survey.mix)
    for older, newer in pairwise(one for one in survey.timelines if one.marks):
        if newer.marks[0].time < older.marks[-1].time and len(find_histories([older, newer])) > 1:
            raise InvalidSnapshot(f"two histories were recorded at the same time: move {older.path} or {newer.path}")
    if (oldest := _moment_of_age(survey, keep, keep)) is None:
        return
    span, time = oldest
    limit = _moment_of_age(survey, keep, 2 * keep)
    bases = [base for base in span.bases if base.time <= time]
    if limit and limit[0] is span:
        bases = bases[sum(base.time <= limit[1] for base in bases) - 1 :]
    trust = Trust(survey, no_progress, alarms or KnownAlarms())
    _delete_before(survey, span, next((one for one in reversed(bases[1:]) if not trust.doubt(one)), bases[0]), time)


def _moment_of_age(survey: Survey, keep: int, wanted: int) -> tuple[Span, int] | None:
    """The latest beginning of a file that can be restored, and has so much log after it."""
    age = 0
    for span in reversed(survey.spans):
        for segment in reversed(span.segments):
            age += min(_length(segment), 2 * segment_length(keep))
            if age >= wanted and segment.first.time >= span.first.time:
                return span, segment.first.time
            if segment.first.time <= span.first.time:  # what is before the first base can't be restored
                break
    return None


def _length(segment: Segment) -> int:
    wall = segment.last.time - segment.first.time
    cluster = wall - (segment.last.offset - segment.first.offset)
    return max(min(wall, cluster), 0)


def _delete_before(survey: Survey, span: Span, base: Base, oldest: int) -> None:
    starts = (one for one in reversed(span.segments) if one.first.cursor.raft_index <= base.raft_index)
    first = next(one for one in starts if one.first.time <= oldest)
    timelines = [one.path for one in survey.timelines if one.path < span.timeline]
    bases = [path for path in numbered(span.timeline, BASE) if int(path.stem) < base.raft_index]
    if bases or timelines:
        read_base(base.path, verifies=True)
    shutil.rmtree(survey.folder / _DELETED, ignore_errors=True)
    for timeline in timelines:
        shutil.rmtree(timeline.rename(survey.folder / _DELETED))  # a part of a timeline would count as damage
    for path in (*bases, *(path for path in log_files(span.timeline) if path.stem < first.path.stem)):
        path.unlink()
