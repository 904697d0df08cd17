"""Programs on a terminal of their own."""

from __future__ import annotations

import contextlib
import io
import os
import pty
import re
import select
import subprocess
import termios
from collections.abc import Mapping, Sequence
from typing import Self

COLUMNS = 150
CTRL_C = "\x03"


class Terminal:
    """The program's terminal is closed at the end of the block."""

    def __init__(self, words: Sequence[str], environment: Mapping[str, str] = os.environ) -> None:
        screen, terminal = pty.openpty()
        self._screen = io.FileIO(screen, "r+")
        termios.tcsetwinsize(self._screen, (50, COLUMNS))
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *words], stdin=terminal, stdout=terminal, stderr=terminal, env=environment
        )
        os.close(terminal)
        self._output = b""
        self._unread = select.poll()
        self._unread.register(screen, select.POLLIN)

    @property
    def shown(self) -> str:
        """All output so far, without colours."""
        with contextlib.suppress(OSError):  # the program has ended
            while not self._screen.closed and self._unread.poll(0):
                self._read()
        return re.sub(r"\x1b\[[0-9;]*m", "", self._output.decode(errors="replace"))

    def _read(self) -> None:
        self._output += self._screen.read(10_000)

    def press(self, keys: str) -> None:
        self._screen.write(keys.encode())

    def wait_for(self, text: str) -> None:
        """Reads the screen until the text appears. Fails if the program ends first."""
        with contextlib.suppress(OSError):
            while text not in self.shown:
                self._read()
        assert text in self.shown

    def wait(self) -> int:
        """Reads the screen until all processes on the terminal have ended. Returns the program's exit code."""
        with contextlib.suppress(OSError):
            while True:
                self._read()
        return self.process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._screen.close()
        self.process.wait()
