"""Keeps a warning that any caller can cause from filling the log.

A client that retries would repeat its line, and a scan of the port would add one for each address. So each subject
passes once, up to a limit. This begins again each hour: otherwise, a member that has run for months has used up the
limit, and stays silent about a new problem.
"""

from __future__ import annotations

import time
from collections.abc import Hashable
from typing import Final

PERIOD_SECONDS: Final = 3600.0


class LogOnce:
    def __init__(self, max_subjects: int) -> None:
        self._max_subjects = max_subjects
        self._logged: set[Hashable] = set()
        self._since = time.monotonic()

    def passes(self, subject: Hashable) -> bool:
        if (now := time.monotonic()) - self._since >= PERIOD_SECONDS:
            self._since, self._logged = now, set()
        if subject in self._logged or len(self._logged) >= self._max_subjects:
            return False
        self._logged.add(subject)
        return True
