"""Starts a process of `program.py`, and calls its methods."""

from __future__ import annotations

import asyncio
import json
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from tests.jepsen.checks.surprises import UNEXPECTED
from tests.jepsen.history import Outcome

KINDS: Final = ("blocking", "asyncio")
HANGS_SECONDS: Final = 40.0
"""Each call has a timeout that is much shorter."""
CHECKOUT: Final = Path(__file__).parents[2]


class Remote:
    """The process begins with the first call. `bug` is one of `client_bugs.py`."""

    def __init__(self, endpoints: Sequence[str], bug: str | None = None) -> None:
        self.kind = KINDS[0]
        self._arguments = [",".join(endpoints), *([bug] if bug else [])]
        self._process: subprocess.Popen[bytes] | None = None

    def pause(self) -> None:
        """Until the next call. So that call is there when the process goes on, before any renewal of a lease."""
        if self._process is not None:
            self._process.send_signal(signal.SIGSTOP)

    async def call(self, method: str, *arguments: Any) -> tuple[Outcome, Any, str | None]:
        """Returns the outcome, the value and the error."""
        process = self._process or await self._start()
        self._requests.write(json.dumps([method, *arguments]).encode() + b"\n")
        process.send_signal(signal.SIGCONT)
        try:
            async with asyncio.timeout(HANGS_SECONDS):
                outcome, value, error = json.loads(await self._answers.readline())
        except (TimeoutError, OSError, ValueError) as failure:
            self.close()
            return "info", None, f"{UNEXPECTED}the program hangs or has ended: {failure!r}"
        return outcome, value, error

    async def _start(self) -> subprocess.Popen[bytes]:
        ours, theirs = socket.socketpair()
        with theirs:
            self._answers, self._requests = await asyncio.open_connection(sock=ours, limit=1 << 26)
            self._process = self._spawn(theirs.fileno())
        return self._process

    def _spawn(self, descriptor: int) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "tests.jepsen.program", str(descriptor), self.kind, *self._arguments]
        return subprocess.Popen(command, cwd=CHECKOUT, pass_fds=[descriptor], process_group=0)

    def close(self) -> None:
        if self._process is not None:
            self._requests.close()
            self._process.kill()
            self._process.wait()
            self._process = None
