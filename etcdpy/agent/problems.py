"""Logs a failure that is retried every second once, and not every time."""

from __future__ import annotations

import logging
import time
from typing import Final

log = logging.getLogger(__name__)

REMIND_SECONDS: Final = 600.0


class Problem:
    def __init__(self, what: str, solved: str = "") -> None:
        self._what = what
        self._solved = solved
        self._logged_at: float | None = None

    def report(self, reason: object) -> None:
        if self._logged_at is None or time.monotonic() - self._logged_at > REMIND_SECONDS:
            self._logged_at = time.monotonic()
            log.warning("%s: %s", self._what, reason)

    def clear(self) -> None:
        if self._logged_at is not None and self._solved:
            log.info("%s", self._solved)
        self._logged_at = None
