"""Python imports this module at the start of each member. From then on, the member's time of day is what a file says.

The file has the seconds to add, the speed, and the time at which both began. libfaketime would do the same, but it can
stop a forked process forever."""

import os
import time
from pathlib import Path

FILE = Path(os.environ["WRONG_CLOCK"])
CACHE_SECONDS = 0.2


class Clock:
    def __init__(self) -> None:
        self._correct_ns = time.time_ns
        self._read_at = float("-inf")
        self._add_ns = self._began_ns = 0
        self._speed = 1.0

    def time_ns(self) -> int:
        if time.monotonic() > self._read_at + CACHE_SECONDS:
            self._read()
        now = self._correct_ns()
        return now + self._add_ns + int((now - self._began_ns) * (self._speed - 1))

    def time(self) -> float:
        return self.time_ns() / 1e9

    def _read(self) -> None:
        seconds, speed, began_ns = FILE.read_text().split()
        self._add_ns, self._speed, self._began_ns = int(seconds) * 10**9, float(speed), int(began_ns)
        self._read_at = time.monotonic()


clock = Clock()
time.time_ns = clock.time_ns
time.time = clock.time
