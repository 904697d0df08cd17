"""Rate limits for warnings, so that a problem that lasts doesn't fill the log."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

REPEAT_SECONDS: Final = 10.0


class LogLimit:
    """Lets one log line pass in `seconds`."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._silent_until = -math.inf

    def passes(self) -> bool:
        now = time.monotonic()
        if now < self._silent_until:
            return False
        self._silent_until = now + self._seconds
        return True


class SlowWarning:
    """Warns of something that took too long. `count` has all cases, also those that are not in the log."""

    def __init__(self, log: logging.Logger, message: str, expected_seconds: float) -> None:
        self.expected_seconds = expected_seconds
        self.count = 0
        self._log = log
        self._message = message
        self._limit = LogLimit(REPEAT_SECONDS)
        self._skipped = 0

    def add(self, seconds: float, describe: Callable[[], Mapping[str, Any]] = dict, **what: Any) -> None:
        """Call this only if it took longer than `expected_seconds`. `what` is shown in the log, and so is the result
        of `describe`, which is called only for a case that is logged."""
        self.count += 1
        if not self._limit.passes():
            self._skipped += 1
            return
        fields = {**what, **describe(), "took": f"{seconds:.3f}s", "expected": f"{self.expected_seconds:g}s"}
        if self._skipped:
            fields["more_since_last_line"] = self._skipped
        self._skipped = 0
        self._log.warning(self._message, extra={"fields": fields})
