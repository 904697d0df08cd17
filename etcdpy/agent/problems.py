"""Logs a failure that is retried every second once, and not every time."""

from __future__ import annotations

import logging
from typing import Final

from cluster.process.log_limit import LogLimit

log = logging.getLogger(__name__)

REMIND_SECONDS: Final = 600.0


class Problem:
    def __init__(self, what: str, solved: str = "") -> None:
        self._what = what
        self._solved = solved
        self._limit: LogLimit | None = None  # only while the problem lasts

    def report(self, reason: object) -> None:
        self._limit = self._limit or LogLimit(REMIND_SECONDS)
        if self._limit.passes():
            log.warning("%s: %s", self._what, reason)

    def clear(self) -> None:
        if self._limit is not None and self._solved:
            log.info("%s", self._solved)
        self._limit = None
