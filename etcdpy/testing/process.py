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
        """The name, such as `m1`."""
        self.log = directory / f"{name}.log"
        """The path of the log file."""
        self.command: list[str] = []
        """The program and its flags. Changes take effect at the next start."""
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
        """The environment variables. Changes take effect at the next start."""
        self._process: subprocess.Popen[bytes] | Fork | None = None

    @property
    def is_running(self) -> bool:
        """Whether the process has started and not yet exited."""
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """The ID of the current or most recent process."""
        assert self._process is not None, f"{self.name} was never started"
        return self._process.pid

    def start(self) -> None:
        """Start the process unless it is running. Does not wait until it is ready."""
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
        """Kill the process with SIGKILL, and wait for it to exit."""
        self._end(signal.SIGKILL)

    def send(self, number: int) -> None:
        """Send a signal to the process if it is running, without waiting."""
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
        """The contents of the log file."""
        return self.log.read_text(errors="replace") if self.log.exists() else ""
