"""Programs that run in the background until this one ends."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Self

STOP_SECONDS = 10
LINES = 3


class Processes:
    """A context. At its end, the programs stop, the newest first."""

    def __init__(self) -> None:
        self._logs = tempfile.TemporaryDirectory(prefix="etcdpy-registry-")
        self.logs = Path(self._logs.name)
        self._running: list[tuple[str, subprocess.Popen[bytes]]] = []

    def start(self, name: str, command: str, **environment: str) -> None:
        """Runs a shell command, and writes its output to a file."""
        # The program has its own session, so Ctrl-C doesn't reach it. If this program is killed, the kernel stops it.
        words = ["setpriv", "--pdeathsig=TERM", "sh", "-c", f"exec {command}"]
        with (self.logs / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(
                words, stdout=log, stderr=log, env={**os.environ, **environment}, start_new_session=True
            )
        self._running.append((name, process))

    def failed(self) -> list[str]:
        return [name for name, process in self._running if process.poll() is not None]

    def last_lines(self) -> str:
        """The end of the log files: of the programs that have failed, or of all."""
        names = self.failed() or [name for name, _ in self._running]
        lines = {name: (self.logs / f"{name}.log").read_text().splitlines()[-LINES:] for name in names}
        return "\n".join(f"{name}: {line}" for name in names for line in lines[name])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        while self._running:
            process = self._running.pop()[1]
            process.terminate()
            try:
                process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
        self._logs.cleanup()
