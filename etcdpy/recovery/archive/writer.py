"""Appends to a timeline. After any failure, a new `Writer` continues from the files, as after a crash."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cluster.storage.disk import RealDisk, opened
from etcdpy.recovery.archive.segments import FINISHED, OPEN, End, Label, Point, Row, beginning, encode, records
from etcdpy.recovery.folder_claim import Claim

SEGMENT_BYTES: Final = 64 << 20


def create_segment(claim: Claim, timeline: Path, number: int, label: Label, point: Point) -> Path:
    path = timeline / f"{number:010}{OPEN}"
    claim.write(path, beginning(label, point))
    return path


class Writer:
    """`point` is durable. All methods raise OSError, and CannotSave without the claim."""

    def __init__(self, claim: Claim, newest: Path, segment_length: int) -> None:
        """A file is finished when it covers `segment_length` microseconds. Raises DataCorrupt."""
        self.timeline = newest.parent
        self._claim = claim
        self._segment_length = segment_length
        self._continue(newest)

    def _continue(self, path: Path) -> None:
        found = records(path)
        last = next(found)
        self.label, self._begun = last.label, last.point.time
        for record in found:
            last = record
        self.point, self._path, self._size = last.point, path, last.end_offset
        if path.suffix == OPEN:
            self._claim.write(path, path.read_bytes()[: self._size])  # fences the previous run
            if last.end is End.CONTINUED:
                self._roll()
            elif last.end is End.STOPPED:
                self._rename()

    def append(self, point: Point, rows: Sequence[Row]) -> None:
        if self._path.suffix == FINISHED:
            self._continue(self._create_next())
        self._write(encode(point, rows))
        self.point = point
        if self._size >= SEGMENT_BYTES or point.time - self._begun >= self._segment_length:
            self._write(encode(point, End.CONTINUED))
            self._roll()

    def set_history(self, history: int) -> None:
        """Begins the next file, with the id that the cluster has got at its upgrade."""
        self.label = self.label._replace(history=history)
        if self._path.suffix == OPEN:
            self._write(encode(self.point, End.CONTINUED))
            self._roll()

    def finish(self, end: End) -> None:
        """`End.CONTINUED` needs a later timeline of the same history."""
        if self._path.suffix == OPEN:
            self._write(encode(self.point, end))
            self._rename()

    def _roll(self) -> None:
        following = self._create_next()  # first, so that no reader takes it for lost
        self._rename()
        self._continue(following)

    def _create_next(self) -> Path:
        return create_segment(self._claim, self.timeline, int(self._path.stem) + 1, self.label, self.point)

    def _write(self, data: bytes) -> None:
        disk = RealDisk()
        with opened(disk, str(self._path)) as handle:  # by its name, so that a deleted file is noticed
            self._claim.verify()
            disk.pwrite(handle, data, self._size)
            disk.fdatasync(handle)
        self._size += len(data)

    def _rename(self) -> None:
        self._claim.verify()
        self._path = self._path.rename(self._path.with_suffix(FINISHED))
        RealDisk().fsync_dir(str(self.timeline))
