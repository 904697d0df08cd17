"""Ends the members of a killed test run, and deletes their files.

A separate process waits for the end of a pipe. Only the test run has the other end open, so the pipe always ends
together with the test run."""

from __future__ import annotations

import atexit
import functools
import os
import subprocess
import sys
from pathlib import Path
from typing import Final

_PROGRAM: Final = """
import os, shutil, signal, sys
left = {}
for line in sys.stdin:
    action, kind, what = line.rstrip("\\n").split(" ", 2)
    if action == "+":
        left[what] = kind
    else:
        left.pop(what, None)
for what, kind in left.items():
    if kind == "process":
        for kill in (os.killpg, os.kill):  # its group has its children; a fork of the template has no group
            try:
                kill(int(what), signal.SIGKILL)
            except (ProcessLookupError, PermissionError):
                pass
for what, kind in left.items():
    if kind == "folder":
        shutil.rmtree(what, ignore_errors=True)
"""


class Reaper:
    def __init__(self) -> None:
        # It has its own session, because Ctrl-C must not end it before the members.
        command = [sys.executable, "-I", "-S", "-c", _PROGRAM]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, text=True, start_new_session=True)
        atexit.register(self._end)
        os.register_at_fork(after_in_child=self._leave_to_parent)

    def process_began(self, pid: int) -> None:
        self._tell(f"+ process {pid}")

    def process_ended(self, pid: int) -> None:
        self._tell(f"- process {pid}")

    def folder_made(self, path: Path) -> None:
        self._tell(f"+ folder {path}")

    def folder_removed(self, path: Path) -> None:
        self._tell(f"- folder {path}")

    def _tell(self, line: str) -> None:
        assert self._process.stdin is not None
        os.write(self._process.stdin.fileno(), f"{line}\n".encode())  # whole lines, also from several threads

    def _leave_to_parent(self) -> None:
        """A forked child must not keep the pipe open. If it starts members, they get a reaper of their own."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.poll()  # notices that the process is no child of this one
        atexit.unregister(self._end)
        reaper.cache_clear()

    def _end(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait()


@functools.cache
def reaper() -> Reaper:
    """The reaper process. There is one for each test process."""
    return Reaper()
