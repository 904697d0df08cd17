"""Decides when an archive needs a new base, and deletes what `--keep` no longer needs."""

from __future__ import annotations

import shutil
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

from etcdpy.moments import SECOND, parse
from etcdpy.offline.archive.folder import BASE, Span, Survey, log_files, numbered, read_base, timelines

BASE_INTERVAL: Final = 24 * 3600 * SECOND
REPLAYED_BYTES: Final = 64 << 20
"""With more log than this, and than twice its base, a new base shortens a restore."""


def needs_base(survey: Survey, keep: int) -> bool:
    if not survey.spans or not survey.reaches_end:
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


def prune(survey: Survey, oldest: int) -> None:
    """All times from `oldest` on stay. So does the last state of a timeline, until its successor is that old: a new,
    empty cluster must not displace the only backup. Raises OSError, DataCorrupt."""
    for span in survey.spans:
        _shorten(span, oldest)
    for timeline, successor in pairwise(timelines(survey.folder)):
        if survey.reaches_end and _begun(successor) < oldest:
            for path in log_files(timeline):  # first, because a log without a base counts as damage
                path.unlink()
            shutil.rmtree(timeline)


def _begun(timeline: Path) -> int:
    return parse(timeline.name.partition("-")[2], 0) + SECOND


def _shorten(span: Span, oldest: int) -> None:
    base = next((base for base in reversed(span.bases) if base.time <= oldest), None)
    if base is None:
        return
    starts = (one for one in reversed(span.segments) if one.first.cursor.raft_index <= base.raft_index)
    first = next(one for one in starts if one.first.time <= oldest)
    bases = [path for index, path in numbered(span.timeline, BASE).items() if index < base.raft_index]
    if bases:
        read_base(base.path, verifies=True)
    for path in (*bases, *(path for path in log_files(span.timeline) if path.stem < first.path.stem)):
        path.unlink()
