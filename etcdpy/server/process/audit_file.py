"""The file of the audit log. It may be a pipe, or on a network file system, so each write can block for any time."""

from __future__ import annotations

import contextlib
import errno
import os
import select
from pathlib import Path

MAX_KEPT_BYTES = 16 << 20
"""Lines whose write has failed are kept up to this size. Later ones are lost."""


class AuditFile:
    """Only the owner can read the file. Other programs may rename or remove it, and then there is a new one."""

    def __init__(self, path: str) -> None:
        """Raises OSError. Doesn't wait for the reader of a FIFO: the first write does."""
        self.path = os.path.abspath(path)
        self._descriptor: int | None = None
        self.unwritten = bytearray()  # whole lines
        self.lost_lines = 0
        self._begun_bytes = 0  # so much of the first line is in the file
        try:
            os.set_blocking(self._open(os.O_NONBLOCK), True)
        except OSError as error:
            if error.errno != errno.ENXIO or not Path(path).is_fifo():
                raise

    def write(self, lines: bytes) -> None:
        """Raises OSError. Then the next call writes the rest first."""
        self.unwritten += lines
        try:
            self._write_to(self._current())
        except OSError:
            end = self.unwritten.rfind(b"\n", 0, MAX_KEPT_BYTES) + 1 or self.unwritten.find(b"\n") + 1
            self.lost_lines += self.unwritten.count(b"\n", end)
            del self.unwritten[end:]
            raise

    def _write_to(self, descriptor: int) -> None:
        """Writes whole lines of at most PIPE_BUF bytes at a time, because a pipe would mix a longer write with those
        of others, such as the member's log."""
        data = self.unwritten
        while data:
            last = max(data.rfind(b"\n", 0, select.PIPE_BUF), data.index(b"\n"))
            written = self._begun_bytes + os.write(descriptor, data[self._begun_bytes : last + 1])
            whole = data.rfind(b"\n", 0, written) + 1
            del data[:whole]
            self._begun_bytes = written - whole

    def close(self) -> None:
        descriptor, self._descriptor, self._begun_bytes = self._descriptor, None, 0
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
