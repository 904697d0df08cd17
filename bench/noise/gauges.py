"""Samples the members' memory, and the delays that the machine causes and no member can avoid."""

from __future__ import annotations

import bisect
import contextlib
import os
import resource
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from bench.machine import fdatasync

_TICK_SECONDS: Final = 0.01
_USUAL_SECONDS: Final = 0.005
"""A shorter delay of a tick or of an fsync is no stall."""


class Delays(NamedTuple):
    """The times are those of `time.monotonic`."""

    stalls: list[tuple[float, float]]
    """From when to when this process was late, or its fsync was."""
    times: list[float]
    queued: list[list[float]]
    """At each of `times`: how long each member's main thread has waited for a core since its start."""

    def between(self, begun: float, ended: float) -> float:
        """The seconds of stalls, plus those that the most starved member has waited for a core."""
        stalled, reached = 0.0, begun
        for start, end in sorted(self.stalls):
            stalled += max(0.0, min(end, ended) - max(start, reached))
            reached = max(reached, end)
        first = max(0, bisect.bisect_right(self.times, begun) - 1)
        last = min(len(self.times) - 1, bisect.bisect_left(self.times, ended))
        starved = max(after - before for before, after in zip(self.queued[first], self.queued[last], strict=True))
        return min(ended - begun, stalled + starved)

    def longest_stall(self) -> float:
        return max((end - start for start, end in self.stalls), default=0.0)


class Gauges:
    def __init__(self, pids: Sequence[int]) -> None:
        self._pids = pids
        self._before = [_resident_bytes(pid) for pid in pids]
        self.growth_bytes = 0
        """The most that one member's resident memory was above its value at the beginning."""
        self.delays = Delays([], [], [])
        self._sample()

    @contextlib.contextmanager
    def running(self, directory: Path) -> Iterator[None]:
        """The directory is on the members' disk."""
        ended = threading.Event()
        with tempfile.TemporaryFile(dir=directory) as file:

            def sync() -> None:
                os.pwrite(file.fileno(), b"x", 0)
                fdatasync(file.fileno())

            threads = [threading.Thread(target=self._tick, args=[work, ended]) for work in (self._sample, sync)]
            for thread in threads:
                thread.start()
            try:
                yield
            finally:
                ended.set()
                for thread in threads:
                    thread.join()

    def _tick(self, work: Callable[[], None], ended: threading.Event) -> None:
        due = time.monotonic() + _TICK_SECONDS
        while not ended.wait(_TICK_SECONDS):
            work()
            now = time.monotonic()
            if now - due > _USUAL_SECONDS:
                self.delays.stalls.append((due, now))
            due = now + _TICK_SECONDS

    def _sample(self) -> None:
        growths = (_resident_bytes(pid) - before for pid, before in zip(self._pids, self._before, strict=True))
        self.growth_bytes = max(self.growth_bytes, *growths)
        self.delays.queued.append([_second_number(f"/proc/{pid}/schedstat") / 1e9 for pid in self._pids])
        self.delays.times.append(time.monotonic())


def _resident_bytes(pid: int) -> int:
    return _second_number(f"/proc/{pid}/statm") * resource.getpagesize()


def _second_number(path: str) -> int:
    """0 if the process has ended, or the kernel lacks the file."""
    try:
        with open(path, "rb", buffering=0) as file:
            return int(file.read(200).split()[1])
    except OSError:
        return 0
