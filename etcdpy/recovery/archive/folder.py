"""Finds out from an archive's files which times can be restored. Changes no file."""

from __future__ import annotations

import re
from contextlib import suppress
from copy import copy
from functools import cached_property
from pathlib import Path
from typing import Final

from etcdpy.recovery.archive.bases import BASE
from etcdpy.recovery.archive.histories import find_histories, find_mix
from etcdpy.recovery.archive.segments import FINISHED, End
from etcdpy.recovery.archive.timeline import Timeline, numbered
from etcdpy.recovery.moments import show
from etcdpy.recovery.snapshot_file import no_progress
from etcdpy.server.etcd_files.snapshot.file import Progress

LOCK: Final = "follow.lock"
_TIMELINE: Final = re.compile(r"\d{6}-\d{8}T\d{6}Z")


def is_archive(path: Path) -> bool:
    return path.is_dir() and not (path / "member").is_dir() and ((path / LOCK).exists() or bool(timelines(path)))


def timelines(folder: Path) -> list[Path]:
    """The oldest first. A single one can be read like an archive."""
    found = sorted(path for path in folder.iterdir() if _TIMELINE.fullmatch(path.name))
    return found or ([folder] if numbered(folder, BASE) else [])


class Survey:
    """`timelines` and `spans` have the oldest first. `damage` has a line for each damaged or missing file. `mix` names
    two histories within one timeline. `reaches_end` is whether no file has anything newer than the last span."""

    def __init__(self, folder: Path, *, verifies: bool, progress: Progress = no_progress) -> None:
        """Without `verifies`, it reads only the ends of files. Raises OSError."""
        self.folder = folder
        self.bytes = 0
        self._verifies = verifies
        self._progress = progress
        self._all: list[Timeline] = []
        for path in timelines(folder):
            with suppress(FileNotFoundError):  # `follow` has just deleted it
                self._all.append(Timeline(path, verifies=verifies, on_read=self._count))
        self.mix = find_mix(self._all)
        self._summarize(self._all)

    def only(self, chosen: list[Timeline]) -> Survey:
        """As if the folder had only these timelines, and those that are too damaged to tell their history."""
        part = copy(self)
        part._summarize([one for one in self.timelines if one in chosen or not one.marks])
        return part

    def _summarize(self, found: list[Timeline]) -> None:
        self.timelines = found
        self.histories = find_histories(found)
        self.spans = [span for timeline in found for span in timeline.spans]
        self.damage = [line for timeline in found for line in timeline.damage]
        self.reaches_end = bool(found) and found[-1].reaches_end
        if self.reaches_end and self.lacks_last_files and self.spans[-1].segments and found[-1].path != self.folder:
            last = self.spans[-1].segments[-1]
            self.damage.append(f"{last.path}: the log after this file, from {show(last.last.time)} on, is missing")

    @property
    def lacks_last_files(self) -> bool:
        """Whether the backup went on after the last span, which must exist."""
        segments, last = self.spans[-1].segments, self.timelines[-1]
        if segments and not last.label.history and last is not self._all[-1]:
            return False  # release 0.6 wrote `CONTINUED` before another history, too
        return not segments or (segments[-1].end is End.CONTINUED and segments[-1].path.suffix == FINISHED)

    @cached_property
    def all_timelines(self) -> list[Timeline]:
        """Those of all histories, and for a timeline that is read alone, those of its archive, if they can be read."""
        folder = self.folder.resolve()
        with suppress(OSError):
            if self._all and folder in (paths := timelines(folder.parent)):
                return [self._all[0] if path == folder else Timeline(path, verifies=self._verifies) for path in paths]
        return self._all

    def _count(self, path: Path) -> None:
        self.bytes += path.stat().st_size
        self._progress("Checking", self.bytes, 0)
