"""Starts members as forks of `template.py`, because imports take most of a member's start.

Such a member differs from a newly started program in three ways. It is no child of the test. It has the same hash seed
as the other members. Variables that Python or the loader read at the start, such as PYTHONPATH, have no effect on it.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import json
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path
from typing import BinaryIO

from etcdpy.testing.cluster import PROGRAM
from etcdpy.testing.process import Process

_launch_anew = Process._launch


def launch(process: Process, log: BinaryIO) -> Forked | subprocess.Popen[bytes]:
    """Replaces `Process._launch`. Other programs than a plain member start as usual."""
    program, flags = process.command[: len(PROGRAM)], process.command[len(PROGRAM) :]
    return Forked(flags, process.environment, log) if tuple(program) == PROGRAM else _launch_anew(process, log)


class Forked:
    """A member's process, with the methods of `Popen` that the tests use."""

    def __init__(self, flags: list[str], environment: dict[str, str], log: BinaryIO) -> None:
        self._answers, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            message = json.dumps([flags, environment, os.getcwd()]).encode()
            socket.send_fds(_template(), [message], [log.fileno(), theirs.fileno()])
        self._reading = threading.Lock()
        self.pid = self._next_answer(None)
        self.returncode: int | None = None

    def poll(self) -> int | None:
        with contextlib.suppress(BlockingIOError):
            self.wait(0)
        return self.returncode

    def wait(self, seconds: float | None = None) -> int:
        """Raises TimeoutError."""
        with self._reading:
            if self.returncode is None:
                self.returncode = self._next_answer(seconds)
                self._answers.close()
            return self.returncode

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def _next_answer(self, seconds: float | None) -> int:
        self._answers.settimeout(seconds)
        answer = self._answers.recv(100)
        assert answer, "the template of members has failed"
        return int(answer)


@functools.cache
def _template() -> socket.socket:
    """Starts the template of this test process. Returns the socket for requests."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    command = [sys.executable, "-P", str(Path(__file__).with_name("template.py"))]
    with theirs:  # without SSL_CERT_FILE, the import of aiohttp reads the system's certificates
        template = subprocess.Popen(command, stdin=theirs.fileno(), env=os.environ | {"SSL_CERT_FILE": os.devnull})
    atexit.register(template.wait)
    atexit.register(ours.close)  # runs first, and ends the template
    return ours
