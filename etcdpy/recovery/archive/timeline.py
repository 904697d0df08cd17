"""Reads the files of one timeline, and finds the spans that they can restore. Changes no file.

A copy may lack any file, and have others twice. So the content decides where a file belongs, and not its name. Every
whole base is in a span, even if no log continues it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from cluster.committed_log import Cursor
from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.bases import BASE, BaseHeader, read_base
from etcdpy.recovery.archive.segments import FINISHED, OPEN, End, Label, Point, Record, read_label, records
from etcdpy.recovery.moments import show
from etcdpy.recovery.snapshot_file import InvalidSnapshot


class Segment(NamedTuple):
    """The readable part of a log file. It has no `end` if the file is open, or damaged before its end."""

    path: Path
    label: Label
    first: Point
    last: Point
    end: End | None

    def mark(self, point: Point) -> Mark:
        return Mark(point.cursor, point.time, point.revision, self.label, self.path)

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


def numbered(timeline: Path, *suffixes: str) -> dict[int, Path]:
    """If a number has files with several suffixes, the last suffix counts."""
    files = [path for path in timeline.iterdir() if path.suffix in suffixes and path.stem.isdecimal()]
    files.sort(key=lambda path: (int(path.stem), suffixes.index(path.suffix), path))
    return {int(path.stem): path for path in files}


def log_files(timeline: Path) -> list[Path]:
    """A copy of the archive may still have the open form of a file that is finished by now."""
    return list(numbered(timeline, OPEN, FINISHED).values())


def _longer_open_forms(timeline: Path) -> Iterator[Path]:
    """An open form is usually an old copy. If it is longer, a drill may have finished its own copy of the file."""
    for path in numbered(timeline, OPEN).values():
        with suppress(FileNotFoundError):
            if path.stat().st_size > path.with_suffix(FINISHED).stat().st_size:
                yield path


class Timeline:
    """`spans` and `marks` have the oldest first. `segments` has all readable log files, also those without a base.
    `damage` has a line for each damaged or missing file."""

    def __init__(self, path: Path, *, verifies: bool, on_read: Callable[[Path], object] = bool) -> None:
        """Without `verifies`, it reads only the ends of files. Raises OSError."""
        self.path = path
        self.damage: list[str] = []
        self._damaged: list[Path] = []
        self._on_read = on_read
        headers, unusable = self._read_bases(verifies)  # first, because `follow` adds a base after the log up to it
        self.segments = self._read_log(verifies)
        points = sorted((point for one in self.segments for point in (one.first, one.last)), key=_place)
        marks = [_mark_of_base(file, header, points) for file, header in headers.items()]
        marks += [one.mark(point) for one in self.segments for point in (one.first, one.last)]
        self.marks = sorted(marks, key=lambda mark: (mark.cursor.raft_index, mark.time))
        self.spans = self._find_spans({file: header for file, header in headers.items() if file not in unusable})
        if not numbered(path, BASE):
            self.damage.append(f"{path}: the base snapshot is missing")

    @property
    def label(self) -> Label:
        """Needs a mark. The files from before an upgrade lack the id of the history."""
        return max(mark.label for mark in self.marks)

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

    def _read_bases(self, verifies: bool) -> tuple[dict[Path, BaseHeader], set[Path]]:
        """Also returns the bases that are damaged after their header, which still tells the history they are from."""
        headers, unusable = {}, set()
        for path in numbered(self.path, BASE).values():
            with self._reading(path):
                headers[path] = read_base(path, verifies=False)
                if verifies:
                    unusable.add(path)
                    read_base(path, verifies=True)
                    unusable.remove(path)
        return dict(sorted(headers.items(), key=lambda item: item[1].cursor.raft_index)), unusable

    def _read_log(self, verifies: bool) -> list[Segment]:
        segments = []
        for path in (*log_files(self.path), *_longer_open_forms(self.path)):
            ends: list[Record] = []
            with self._reading(path):
                label = read_label(path)
                for record in records(path, only_ends=not verifies):
                    ends[1:] = [record]
            if ends:
                segments.append(Segment(path, label, ends[0].point, ends[-1].point, ends[-1].end))
        return sorted(segments, key=lambda one: (_place(one.first), _place(one.last), one.end is not None))

    def _runs(self) -> list[list[Segment]]:
        """Chains the files. Of two copies of one file, the longer one counts."""
        runs: list[list[Segment]] = []
        for segment in self.segments:
            previous = runs[-1][-1] if runs else None
            if previous is not None and previous.last == segment.first:
                runs[-1].append(segment)
            elif previous is not None and previous.first == segment.first:
                runs[-1][-1] = segment
            else:
                if previous is not None:
                    self.damage.append(f"{segment.path}: the log before this file is incomplete")
                runs.append([segment])
        return runs

    def _find_spans(self, headers: dict[Path, BaseHeader]) -> list[Span]:
        spans, alone = [], dict(headers)
        for run in self._runs():
            points = [run[0].first, *(segment.last for segment in run)]
            bases = [
                _base(path, header, _time_in(points, header))
                for path, header in headers.items()
                if _is_among(points, header)
            ]
            if bases:
                spans.append(Span(bases, run))
            for base in bases:
                alone.pop(base.path, None)
        for path, header in alone.items():
            self.damage.append(f"{path}: the log after this base, of {show(header.time)}, is missing")
            spans.append(Span([_base(path, header, header.time)], []))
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


def _place(point: Point) -> tuple[int, int]:
    return point.cursor.raft_index, point.time


def _is_among(points: list[Point], header: BaseHeader) -> bool:
    return bool(points) and points[0].cursor.raft_index <= header.cursor.raft_index <= points[-1].cursor.raft_index


def _time_in(points: list[Point], header: BaseHeader) -> int:
    """A time at which the log has reached the base. `points` are the ends of the log files."""
    place = bisect_left(points, header.cursor.raft_index, key=lambda point: point.cursor.raft_index)
    if place and points[place - 1].time < header.followed < points[place].time:
        return header.followed
    return points[place].time


def _mark_of_base(path: Path, header: BaseHeader, points: list[Point]) -> Mark:
    """A base of release 0.5 has only the time of its member's clock, so the log's time is better."""
    time = _time_in(points, header) if _is_among(points, header) and not header.followed else header.time
    return Mark(header.cursor, time, header.head.revision, header.label, path)


def _base(path: Path, header: BaseHeader, time: int) -> Base:
    return Base(path, header.cursor.raft_index, header.head.revision, time, header)
