"""Finds out from an archive's files which times can be restored. Changes no file."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from cluster.codec import unpack_value
from cluster.committed_log import Cursor
from cluster.storage.failures import DataCorrupt
from cluster.storage.read_only_disk import ReadOnlyDisk
from cluster.storage.snapshot_format import SnapshotReader
from etcdpy.etcd_snapshot.file import Progress
from etcdpy.member.log_feed import Head
from etcdpy.offline.archive.segments import FINISHED, OPEN, Point, records
from etcdpy.offline.snapshot_file import no_progress

BASE: Final = ".base"
LOCK: Final = "follow.lock"
_TIMELINE: Final = re.compile(r"\d{6}-\d{8}T\d{6}Z")


class Segment(NamedTuple):
    path: Path
    first: Point
    last: Point


class Base(NamedTuple):
    """It serves for all times from `time` on."""

    path: Path
    raft_index: int
    revision: int
    time: int


class Span(NamedTuple):
    """Log files without a gap, and the bases that they continue. Both are in order, and not empty."""

    bases: list[Base]
    segments: list[Segment]

    @property
    def first(self) -> Base:
        return self.bases[0]

    @property
    def last(self) -> Point:
        return self.segments[-1].last

    @property
    def last_revision(self) -> int:
        return max(self.last.revision, self.bases[-1].revision)

    @property
    def timeline(self) -> Path:
        return self.first.path.parent


def is_archive(path: Path) -> bool:
    return path.is_dir() and not (path / "member").is_dir() and ((path / LOCK).exists() or bool(timelines(path)))


def timelines(folder: Path) -> list[Path]:
    """The oldest first. A single one can be read like an archive."""
    found = sorted(path for path in folder.iterdir() if _TIMELINE.fullmatch(path.name))
    return found or ([folder] if numbered(folder, BASE) else [])


def numbered(timeline: Path, suffix: str) -> dict[int, Path]:
    files = (path for path in timeline.iterdir() if path.suffix == suffix and path.stem.isdecimal())
    return dict(sorted((int(path.stem), path) for path in files))


def log_files(timeline: Path) -> list[Path]:
    """A copy of the archive may still have the open form of a file that is finished by now."""
    return [path for _, path in sorted((numbered(timeline, OPEN) | numbered(timeline, FINISHED)).items())]


def read_base(path: Path, *, verifies: bool) -> tuple[Cursor, Head]:
    """Raises DataCorrupt."""
    reader = SnapshotReader(ReadOnlyDisk(), str(path))
    for _ in reader.pieces() if verifies else ():
        pass
    try:
        cursor, head = unpack_value(reader.header)[3:5]
        return Cursor(*cursor), Head(*head)
    except (ValueError, TypeError):
        raise DataCorrupt(str(path), 0, "not a base of `snapshot follow`") from None


class Survey:
    """`spans` has the oldest first. `damage` has a line for each damaged or missing file. `reaches_end` is whether the
    last span has the newest log file's last entry."""

    def __init__(self, folder: Path, *, verifies: bool, progress: Progress = no_progress) -> None:
        """Without `verifies`, it reads only the ends of files. Raises OSError, InvalidSnapshot."""
        self.folder = folder
        self.spans: list[Span] = []
        self.damage: list[str] = []
        self.reaches_end = True
        self.bytes = 0
        self._verifies = verifies
        self._progress = progress
        self._whole: set[Path] = set()
        found = timelines(folder)
        for timeline in found:
            if files := log_files(timeline):
                self._add(timeline, files)
            elif timeline == found[-1]:  # an older one has no log while it is deleted
                self.damage.append(f"{timeline}: the log is missing")
                self.reaches_end = False

    def _add(self, timeline: Path, files: list[Path]) -> None:
        heads = {}
        for path in numbered(timeline, BASE).values():
            with self._reading(path):
                heads[path] = read_base(path, verifies=self._verifies)[1]
        bases: list[Base] = []
        for run in self._runs(files):
            points = [run[0].first, *(segment.last for segment in run)]
            indexes = [point.cursor.raft_index for point in points]
            bases = [
                Base(path, head.raft_index, head.revision, points[bisect_left(indexes, head.raft_index)].time)
                for path, head in heads.items()
                if indexes[0] <= head.raft_index <= indexes[-1]
            ]
            if bases:
                self.spans.append(Span(bases, run))
        if not numbered(timeline, BASE):
            self.damage.append(f"{timeline}: the base snapshot is missing")
        self.reaches_end = bool(bases) and files[-1] in self._whole

    def _runs(self, files: list[Path]) -> list[list[Segment]]:
        runs: list[list[Segment]] = []
        for path in files:
            points: list[Point] = []
            with self._reading(path):
                for record in records(path, only_ends=not self._verifies):
                    points[1:] = [record.point]
            if not points:
                continue
            if not runs or runs[-1][-1].last != points[0]:
                if runs:
                    self.damage.append(f"{path}: the log before this file is incomplete")
                runs.append([])
            runs[-1].append(Segment(path, points[0], points[-1]))
        return runs

    @contextmanager
    def _reading(self, path: Path) -> Iterator[None]:
        self._progress("Checking", self.bytes, 0)
        try:
            yield
            self._whole.add(path)
            self.bytes += path.stat().st_size
        except FileNotFoundError:  # `follow` has just finished or deleted it
            pass
        except DataCorrupt as damage:
            if isinstance(damage.__cause__, PermissionError):
                raise damage.__cause__ from None
            if not isinstance(damage.__cause__, FileNotFoundError):
                self.damage.append(str(damage))
