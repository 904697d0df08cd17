"""The file of the audit log. It may be a pipe, or on a network file system, so each write can block for any time."""

from __future__ import annotations

import contextlib
import errno
import os
import select
from pathlib import Path


class AuditFile:
    """Only the owner can read the file. Other programs may rename or remove it, and then there is a new one."""

    def __init__(self, path: str) -> None:
        """Raises OSError. Doesn't wait for the reader of a FIFO: the first write does."""
        self.path = os.path.abspath(path)
        self._descriptor: int | None = None
        self._rest_of_line = b""  # after a write that failed in the middle of a line
        try:
            os.set_blocking(self._open(os.O_NONBLOCK), True)
        except OSError as error:
            if error.errno != errno.ENXIO or not Path(path).is_fifo():
                raise

    def write(self, lines: bytes) -> None:
        """Raises OSError. Writes whole lines of at most PIPE_BUF bytes at a time, because a pipe would mix a longer
        write with those of others, such as the member's log."""
        descriptor = self._current()
        data, start = self._rest_of_line + lines, 0
        while start < len(data):
            last = max(data.rfind(b"\n", start, start + select.PIPE_BUF), data.index(b"\n", start))
            start += os.write(descriptor, data[start : last + 1])
            self._rest_of_line = data[start : data.index(b"\n", start - 1) + 1]

    def close(self) -> None:
        descriptor, self._descriptor, self._rest_of_line = self._descriptor, None, b""
        if descriptor is not None:
            with contextlib.suppress(OSError):
                os.close(descriptor)

    def _current(self) -> int:
        """The descriptor of the file that has the path now."""
        with contextlib.suppress(FileNotFoundError):
            if self._descriptor is not None and os.path.samestat(os.stat(self.path), os.fstat(self._descriptor)):
                return self._descriptor
        self.close()
        return self._open()

    def _open(self, flags: int = 0) -> int:
        self._descriptor = os.open(self.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | flags, 0o600)
        return self._descriptor
