"""Warns of slow operations, under a rate limit, because such a problem usually lasts."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final

from cluster.process.log_limit import LogLimit

REPEAT_SECONDS: Final = 10.0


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
