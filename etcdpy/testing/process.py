"""A program that a test runs in the background."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path
from typing import BinaryIO

from etcdpy.testing.forking import Fork
from etcdpy.testing.reaper import reaper


class Process:
    """It may be stopped and started as often as a test likes. It ends with the test run, even if that is killed."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.log = directory / f"{name}.log"
        """The path of its log file."""
        self.command: list[str] = []
        """Its program and flags. Changes count from the next start on."""
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
        """Changes count from the next start on."""
        self._process: subprocess.Popen[bytes] | Fork | None = None

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """The id of the running process, or of the last one."""
        assert self._process is not None, f"{self.name} was never started"
        return self._process.pid

    def start(self) -> None:
        """Starts the program unless it is running, and returns at once."""
        if self.is_running:
            return
        self.kill()  # if it has ended by itself, the reaper must forget its id
        reaping = reaper()  # it starts first, because nothing else would end the program
        with self.log.open("ab") as log:
            self._process = self._launch(log)
            reaping.process_began(self.pid)

    def _launch(self, log: BinaryIO) -> subprocess.Popen[bytes] | Fork:
        """In its own session, because a test run can outlive a Ctrl-C, as at the prompt of pdb."""
        return subprocess.Popen(self.command, stdout=log, stderr=log, env=self.environment, start_new_session=True)

    def kill(self) -> None:
        """Ends it without a warning, as `kill -9` does."""
        self._end(signal.SIGKILL)

    def send(self, number: int) -> None:
        """Sends a signal if the program is running, and returns at once."""
        if self._process is not None:
            self._process.send_signal(number)

    def _end(self, number: int) -> int:
        process = self._process
        if process is None:
            return 0
        process.send_signal(number)
        process.send_signal(signal.SIGCONT)  # a paused process would not hear of SIGTERM
        code = process.wait()
        reaper().process_ended(process.pid)
        return code

    @property
    def log_text(self) -> str:
        return self.log.read_text(errors="replace") if self.log.exists() else ""
