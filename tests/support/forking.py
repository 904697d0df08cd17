"""Starts members and `etcdpyctl` as forks of `template.py`, because imports take most of their start.

A fork differs from a newly started program in four ways. It is no child of the test. It has the same hash seed as the
other forks. It has already imported many modules. Variables that Python or the loader read at the start, such as
PYTHONPATH, have no effect on it.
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
from collections.abc import Mapping, Sequence
from pathlib import Path
from subprocess import PIPE
from typing import Any, BinaryIO

from etcdpy.testing.cluster import LAUNCHER, PROGRAM
from etcdpy.testing.process import Process

ETCDPYCTL = str(Path(sys.executable).with_name("etcdpyctl"))

_launch_anew = Process._launch


def launch(process: Process, log: BinaryIO) -> subprocess.Popen[bytes]:
    """Replaces `Process._launch`. Other programs than a member start as usual."""
    if tuple(process.command[: len(PROGRAM)]) not in (PROGRAM, LAUNCHER):
        return _launch_anew(process, log)
    return Forked(process.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=process.environment)


def run(*command: str | Path, input: str = "", **options: Any) -> subprocess.CompletedProcess[str]:
    """Like `subprocess.run` with captured text."""
    with Forked(command, **{"stdin": PIPE, "stdout": PIPE, "stderr": PIPE, "text": True, **options}) as process:
        try:
            output, errors = process.communicate(input, timeout=50)
        finally:
            process.kill()
    return subprocess.CompletedProcess(command, process.returncode, output, errors)


class Forked(subprocess.Popen[Any]):
    """A `Popen` for commands that begin with ETCDPYCTL, PROGRAM or LAUNCHER. Of the options for the new process, only
    the standard streams, `env` and `cwd` have an effect."""

    def _execute_child(self, command: Sequence[str | Path], *options: Any) -> None:
        directory, environment, pipes = options[4], options[5], options[9:15]
        streams = [standard if end == -1 else end for standard, end in enumerate((pipes[0], pipes[3], pipes[5]))]
        self._reading = threading.Lock()
        self._answers, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            template = _template("etcdpyctl" if str(command[0]) == ETCDPYCTL else "member")
            socket.send_fds(template, [_request(command, environment, directory)], [*streams, theirs.fileno()])
        self._close_pipe_fds(*pipes)  # type: ignore[attr-defined]
        self.pid = self._next_answer(None)

    def poll(self) -> int | None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.wait(0)
        return None

    def wait(self, timeout: float | None = None) -> int:
        with self._reading:
            if self.returncode is None:
                self.returncode = self._next_answer(timeout)
                self._answers.close()
            return self.returncode

    def _next_answer(self, seconds: float | None) -> int:
        self._answers.settimeout(seconds and max(seconds, 0))
        try:
            answer = self._answers.recv(100)
        except (BlockingIOError, TimeoutError):
            raise subprocess.TimeoutExpired(self.args, seconds or 0) from None
        assert answer, "the template has failed"
        return int(answer)


def _request(command: Sequence[str | Path], environment: Mapping[str, str] | None, directory: Path | None) -> bytes:
    variables = dict(os.environ if environment is None else environment)
    return json.dumps([[*map(str, command)], variables, os.path.abspath(directory or ".")]).encode()


@functools.cache
def _template(program: str) -> socket.socket:
    """Starts this test process's template of a program. Returns the socket for requests."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    command = [sys.executable, "-P", str(Path(__file__).with_name("template.py")), program]
    with theirs:  # without SSL_CERT_FILE, the import of aiohttp reads the system's certificates
        template = subprocess.Popen(command, stdin=theirs.fileno(), env=os.environ | {"SSL_CERT_FILE": os.devnull})
    atexit.register(template.wait)
    atexit.register(ours.close)  # runs first, and ends the template
    return ours
