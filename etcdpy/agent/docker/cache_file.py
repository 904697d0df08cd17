"""A file in which the DNS server keeps part of its memory across restarts.

DNS must work on a full or frozen disk, so the file is written in the background, and a failure is only reported."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Generic, TypeVar

from etcdpy.agent.directory import Directory
from etcdpy.agent.problems import Problem, best_effort

Value = TypeVar("Value")

SAVE_SECONDS: Final = 1.0
BYTES_PER_SECOND: Final = 100_000
"""A large file is written less often, because the member's log may be on the same disk."""
SHUTDOWN_SECONDS: Final = 2.0
POLL_SECONDS: Final = 0.01


class CacheFile(Generic[Value]):
    def __init__(self, directory: Directory, path: Path, what: str, encode: Callable[[Value], bytes]) -> None:
        """`what` describes the content in messages."""
        self.saving = Problem(f"can't save {what}", is_normal_at_first=True)
        self._directory, self._path, self._what, self._encode = directory, path, what, encode
        self._saved: Value | None = None
        self._size = 0
        self._writer = threading.Thread()

    def read(self) -> bytes:
        """The content, which is empty if the file is missing or unreadable. It blocks, so call it at startup."""
        with best_effort(f"can't read {self._what}", OSError), suppress(FileNotFoundError):
            return self._path.read_bytes()
        return b""

    async def keep_saving(self, current: Callable[[], Value | None]) -> None:
        """Save changes regularly, and when cancelled. `current` returns a copy, or None if there is nothing to save."""
        try:
            while True:
                await asyncio.sleep(SAVE_SECONDS + self._size / BYTES_PER_SECOND)
                self._start_write(current())
        finally:
            with suppress(TimeoutError):
                async with asyncio.timeout(SHUTDOWN_SECONDS):
                    await self._finish_write()
                    self._start_write(current())
                    await self._finish_write()

    def _start_write(self, value: Value | None) -> None:
        if self._writer.is_alive():
            self.saving.report("the disk doesn't respond")
        elif value is not None and value != self._saved:
            # Not an executor, whose threads are joined at exit.
            self._writer = threading.Thread(target=self._write, args=(value,), name="cache-file", daemon=True)
            self._writer.start()

    async def _finish_write(self) -> None:
        while self._writer.is_alive():  # noqa: ASYNC110, because the thread may outlive the loop
            await asyncio.sleep(POLL_SECONDS)

    def _write(self, value: Value) -> None:
        with self.saving.attempt(OSError):
            content = self._encode(value)
            self._size = len(content)
            self._directory.save_cache(self._path, content)
            self._saved = value
