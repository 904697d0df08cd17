"""Rate limits for warnings, so that a problem that lasts doesn't fill the log."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

REPEAT_SECONDS: Final = 10.0


class LogLimit:
    """Lets `lines` log lines pass in a period of `seconds`, which begins with the first one. It counts the others."""

    def __init__(self, seconds: float, lines: int = 1) -> None:
        self._seconds = seconds
        self._lines = lines
        self._ends_at = -math.inf
        self._passed = self._skipped = 0

    def has_ended(self) -> bool:
        """Whether the next line begins a new period."""
        return time.monotonic() >= self._ends_at

    def passes(self) -> bool:
        if self.has_ended():
            self._ends_at, self._passed = time.monotonic() + self._seconds, 0
        if self._passed == self._lines:
            self._skipped += 1
            return False
        self._passed += 1
        return True

    def take_skipped(self) -> dict[str, int]:
        """The log field for the lines that have not passed since the last call. Empty if there are none."""
        skipped, self._skipped = self._skipped, 0
        return {"more_since_last_line": skipped} if skipped else {}


class SlowWarning:
    """Warns of something that took too long. `count` has all cases, also those that are not in the log."""

    def __init__(self, log: logging.Logger, message: str, expected_seconds: float) -> None:
        self.expected_seconds = expected_seconds
        self.count = 0
        self._log = log
        self._message = message
        self._limit = LogLimit(REPEAT_SECONDS)

    def add(self, seconds: float, describe: Callable[[], Mapping[str, Any]] = dict, **what: Any) -> None:
        """Call this only if it took longer than `expected_seconds`. `what` is shown in the log, and so is the result
        of `describe`, which is called only for a case that is logged."""
        self.count += 1
        if not self._limit.passes():
            return
        fields = {**what, **describe(), "took": f"{seconds:.3f}s", "expected": f"{self.expected_seconds:g}s"}
        self._log.warning(self._message, extra={"fields": fields | self._limit.take_skipped()})
