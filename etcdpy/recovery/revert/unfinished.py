"""Remembers the way back of each run of a revert until one of them finishes.

After Ctrl-C, the next run finds a half-reverted state, and its own way back leads only there. The cluster can't tell
that, because a revert makes ordinary writes. So each run leaves a note in the temporary directory before its first
write. The notes only add lines to the report, so a revert also works where it can't keep them.
"""

from __future__ import annotations

import hashlib
import os
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from etcdpy.base.system import IS_UNIX
from etcdpy.recovery.moments import now, show


class Run(NamedTuple):
    """`way_back` is a command line."""

    began: str
    way_back: str


class UnfinishedRuns:
    """`earlier` has the oldest first."""

    def __init__(self, subject: str) -> None:
        """`subject` identifies the cluster and the keys."""
        self._prefix = f"etcdpy-unfinished-{hashlib.sha256(subject.encode()).hexdigest()[:16]}-"
        self.earlier: list[Run] = []
        with suppress(OSError, ValueError):
            notes = (file.read_text().split("\n") for file in self._files())
            self.earlier = sorted(Run(*lines[:2]) for lines in notes if lines[2:] == [""])  # a full disk cuts one short

    def add(self, way_back: str) -> None:
        with suppress(OSError), tempfile.NamedTemporaryFile("w", prefix=self._prefix, delete=False) as file:
            file.write(f"{show(now())}\n{way_back}\n")

    def forget(self) -> None:
        with suppress(OSError):
            for file in self._files():
                file.unlink()

    def _files(self) -> list[Path]:
        """Only this user's: on Unix, anybody can write to the directory, and the user will run what a note says."""
        files = Path(tempfile.gettempdir()).glob(f"{self._prefix}*")
        return [file for file in files if not IS_UNIX or file.lstat().st_uid == os.geteuid()]
