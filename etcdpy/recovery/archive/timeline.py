"""Reads the files of one timeline, and finds the spans that they can restore. Changes no file.

A copy may lack any file, and have others twice. So the content decides where a file belongs, and not its name. Every
whole base is in a span, even if no log continues it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from cluster.committed_log import Cursor
from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.bases import BASE, BaseHeader, read_base
from etcdpy.recovery.archive.segments import FINISHED, OPEN, End, Label, Point, Record, records
from etcdpy.recovery.moments import show
from etcdpy.recovery.snapshot_file import InvalidSnapshot


class Segment(NamedTuple):
    """The readable part of a log file. It has no `end` if the file is open, or damaged before its end."""

    path: Path
    label: Label
    first: Point
    last: Point
    end: End | None

    def marks(self) -> list[Mark]:
        return [Mark(one.cursor, one.time, one.revision, self.label, self.path) for one in (self.first, self.last)]

    def records(self) -> Iterator[Record]:
        """Up to `last`, because the file may have grown since. Raises the errors of `segments.records`."""
        for record in records(self.path):
            yield record
            if record.point == self.last:
                return
        raise DataCorrupt(str(self.path), 0, "the file has changed while it was read")


class Base(NamedTuple):
    """It serves for all times from `time` on."""

    path: Path
    raft_index: int
    revision: int
    time: int
    header: BaseHeader


class Span(NamedTuple):
    """Log files without a gap, and the bases that they continue, both in order. Without log files, it is one base."""

    bases: list[Base]
    segments: list[Segment]

    @property
    def first(self) -> Base:
        return self.bases[0]

    @property
    def last(self) -> Point:
        if self.segments:
            return self.segments[-1].last
        base = self.first
        return Point(base.header.cursor, base.time, base.revision, base.time - base.header.head.cluster_ns // 1000)

    @property
    def last_revision(self) -> int:
        return max(self.last.revision, self.bases[-1].revision)

    @property
    def timeline(self) -> Path:
        return self.first.path.parent


class Mark(NamedTuple):
    """What a file says about the history that it is from."""

    cursor: Cursor
    time: int
    revision: int
    label: Label
    path: Path


def numbered(timeline: Path, *suffixes: str) -> list[Path]:
    """In the order of their numbers, and then of the suffixes."""
    files = [path for path in timeline.iterdir() if path.suffix in suffixes and path.stem.isdecimal()]
    return sorted(files, key=lambda path: (int(path.stem), suffixes.index(path.suffix)))


def log_files(timeline: Path) -> list[Path]:
    """A copy of the archive may still have the open form of a file that is finished by now."""
    return numbered(timeline, OPEN, FINISHED)


class Timeline:
    """`spans` and `marks` have the oldest first. `segments` has all readable log files, also those without a base.
    `headers` also has those of damaged bases, which still tell their history.
    `damage` has a line for each damaged or missing file."""

    def __init__(self, path: Path, *, verifies: bool, on_read: Callable[[Path], object] = bool) -> None:
        """Without `verifies`, it reads only the ends of files. Raises OSError."""
        self.path = path
        self.damage: list[str] = []
        self._damaged: list[Path] = []
        self._on_read = on_read
        self.headers: dict[Path, BaseHeader] = {}
        whole = list(self._read_bases(verifies))  # first, because `follow` adds a base after the log up to it
        self.segments = self._read_log(verifies)
        marks = [mark for segment in self.segments for mark in segment.marks()]
        points = sorted((point for one in self.segments for point in (one.first, one.last)), key=_place)
        for file, header in self.headers.items():  # a base of release 0.5 has only the time of its member's clock
            time = header.followed or _time_in(points, header) or header.time
            marks.append(Mark(header.cursor, time, header.head.revision, header.label, file))
        self.marks = sorted(marks, key=_place)
        self.spans = self._find_spans(sorted(whole, key=lambda base: base.raft_index))
        if not numbered(path, BASE):
            self.damage.append(f"{path}: the base snapshot is missing")

    @property
    def label(self) -> Label:
        """Needs a mark. The files from before an upgrade lack the id of the history."""
        return max(mark.label for mark in self.marks)

    @property
    def is_unreadable(self) -> bool:
        return bool(self._damaged) and not self.marks

    @property
    def reaches_end(self) -> bool:
        """False if a file has, or may have, something newer than the last span."""
        if not self.spans:
            return False
        span, damaged = self.spans[-1], self._damaged
        index = span.last.cursor.raft_index
        newer = [path for path in damaged if path.suffix == BASE and int(path.stem) > index]
        newer += [mark.path for mark in self.marks if mark.cursor.raft_index > index]
        if span.segments:
            last = span.segments[-1]
            first_unread = int(last.path.stem) + (last.end is not None)
            newer += [path for path in damaged if path.suffix != BASE and int(path.stem) >= first_unread]
        return not newer

    def _read_bases(self, verifies: bool) -> Iterator[Base]:
        for path in numbered(self.path, BASE):
            with self._reading(path):
                header = self.headers[path] = read_base(path, verifies=False)
                if verifies:
                    read_base(path, verifies=True)
                yield Base(path, header.cursor.raft_index, header.head.revision, header.time, header)

    def _read_log(self, verifies: bool) -> list[Segment]:
        """Also the open form of a finished file: a drill may have finished its own copy of it."""
        segments = []
        for path in log_files(self.path):
            ends: list[Record] = []
            with self._reading(path):
                for record in records(path, only_ends=not verifies):
                    ends[1:] = [record]
            if ends:
                segments.append(Segment(path, ends[0].label, ends[0].point, ends[-1].point, ends[-1].end))
        return sorted(segments, key=lambda one: (_place(one.first), _place(one.last), one.end is not None))

    def _runs(self) -> list[list[Segment]]:
        """Chains the files. Of two copies of one file, the longer one counts."""
        runs = [[first] for first in self.segments[:1]]
        for previous, segment in pairwise(self.segments):
            if previous.last == segment.first:
                runs[-1].append(segment)
            elif previous.first == segment.first:
                runs[-1][-1] = segment
            else:
                self.damage.append(f"{segment.path}: the log before this file is incomplete")
                runs.append([segment])
        return runs

    def _find_spans(self, whole: list[Base]) -> list[Span]:
        spans = []
        for run in self._runs():
            points = [run[0].first, *(segment.last for segment in run)]
            if bases := [one._replace(time=time) for one in whole if (time := _time_in(points, one.header))]:
                spans.append(Span(bases, run))
        continued = {base.path for span in spans for base in span.bases}
        for base in (one for one in whole if one.path not in continued):
            self.damage.append(f"{base.path}: the log after this base, of {show(base.time)}, is missing")
            spans.append(Span([base], []))
        return sorted(spans, key=lambda span: _place(span.last))

    @contextmanager
    def _reading(self, path: Path) -> Iterator[None]:
        try:
            yield
            self._on_read(path)
        except FileNotFoundError:  # `follow` has just finished or deleted it
            pass
        except (DataCorrupt, InvalidSnapshot) as damage:  # a later format's version may be a flipped bit, too
            if isinstance(damage.__cause__, PermissionError):
                raise damage.__cause__ from None
            if not isinstance(damage.__cause__, FileNotFoundError):
                self.damage.append(str(damage))
                self._damaged.append(path)


def _place(point: Point | Mark) -> tuple[int, int]:
    return point.cursor.raft_index, point.time


def _time_in(points: list[Point], header: BaseHeader) -> int | None:
    """A time at which the log has reached the base, if it has its entry. `points` are the ends of the log files."""
    if not (points and points[0].cursor.raft_index <= header.cursor.raft_index <= points[-1].cursor.raft_index):
        return None
    place = bisect_left(points, header.cursor.raft_index, key=lambda point: point.cursor.raft_index)
    if place and points[place - 1].time < header.followed < points[place].time:
        return header.followed
    return points[place].time
