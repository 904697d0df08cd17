"""Keeps a problem that lasts, or one that any caller can cause, from filling the log.

A client that retries would repeat its line, and a scan of the port would add one for each address. So only some lines
pass in a period, and each subject only once. With `LogLimit(10, lines=2)`, of lines about the hosts a, a, b and c, the
first and the third pass. Ten seconds later this begins again, so a new problem is never hidden for long.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Hashable
from typing import Final

HOUR_SECONDS: Final = 3600.0


class LogLimit:
    """Lets `lines` log lines pass in a period of `seconds`, which begins with the first one. It counts the others."""

    def __init__(self, seconds: float, lines: int = 1, clock: Callable[[], float] | None = None) -> None:
        self._seconds = seconds
        self._lines = lines
        self._clock = clock or (lambda: time.monotonic())
        self._ends_at = -math.inf
        self._passed: set[Hashable] = set()
        self._skipped = 0

    def has_ended(self) -> bool:
        """Whether the next line begins a new period."""
        return self._clock() >= self._ends_at

    def passes(self, subject: Hashable = None) -> bool:
        """Whether to log a line now. One without a subject repeats no other."""
        if self.has_ended():
            self._ends_at, self._passed = self._clock() + self._seconds, set()
        if len(self._passed) >= self._lines or subject in self._passed:
            self._skipped += 1
            return False
        self._passed.add(object() if subject is None else subject)
        return True

    def take_skipped(self) -> dict[str, int]:
        """The log field for the lines that have not passed since the last call. Empty if there are none."""
        skipped, self._skipped = self._skipped, 0
        return {"more_since_last_line": skipped} if skipped else {}
