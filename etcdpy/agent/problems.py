"""Failures that the agent survives. It must keep serving DNS, but must not hide them.

Work that is retried reports each failure to a `Problem`, and clears it on success. The failure is logged once, and if
it lasts, it goes into the agent's report, so that `agent status` shows it on every host. Work that is tried only once
runs under `best_effort`. `suppress` is for outcomes that are normal, such as a missing file or a peer that is down.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic
from typing import Final

from cluster.process.log_limit import LogLimit

log = logging.getLogger(__name__)

REMIND_SECONDS: Final = 600.0
LASTING_SECONDS: Final = 10.0
"""A problem lasts if it fails again this long after its first failure."""
FORGET_SECONDS: Final = 150.0
"""Longer than any retry interval. After that, the work is no longer being attempted."""


class Problem:
    def __init__(self, what: str, solved: str = "", *, is_normal_at_first: bool = False) -> None:
        """With `is_normal_at_first`, nothing is logged until the problem lasts."""
        self._what = what
        self._solved = solved
        self._is_normal_at_first = is_normal_at_first
        self._limit: LogLimit | None = None  # from the first log line until the problem is cleared
        self._text = ""
        self._first_at = self._last_at = 0.0

    @property
    def _is_current(self) -> bool:
        return bool(self._text) and monotonic() - self._last_at < FORGET_SECONDS

    @property
    def lasting(self) -> str | None:
        """The description for `status`. None unless the problem lasts."""
        return self._text if self._is_current and self._last_at - self._first_at >= LASTING_SECONDS else None

    def report(self, reason: object) -> None:
        if not self._is_current:
            self._first_at = monotonic()
        self._text, self._last_at = f"{self._what}: {reason}", monotonic()
        if self._is_normal_at_first and not self.lasting:
            return
        self._limit = self._limit or LogLimit(REMIND_SECONDS)
        if self._limit.passes():
            log.warning("%s", self._text)

    def clear(self) -> None:
        if self._limit is not None and self._solved:
            log.info("%s", self._solved)
        self._limit, self._text = None, ""

    @contextmanager
    def attempt(self, *expected: type[Exception]) -> Iterator[None]:
        """Report and swallow these exceptions. Clear the problem if the block succeeds."""
        try:
            yield
        except expected as error:
            self.report(str(error) or type(error).__name__)
        else:
            self.clear()


@contextmanager
def best_effort(what: str, *expected: type[Exception]) -> Iterator[None]:
    """Log and swallow these exceptions."""
    try:
        yield
    except expected as error:
        log.warning("%s: %s", what, error)
