"""What the writes of a revert have achieved so far. It is still true after an error or Ctrl-C."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

CHANGED: Final = "somebody has changed it since the preview"
ATTEMPTS: Final = 6
"""For a write without a response. Each takes up to the client's timeout, so together they outlast an election."""


class Outcome:
    """`left_out` and `failed` have a reason for each key. A key is left out if its lease or TTL has ended since the
    preview, which is no failure. `on_progress` gets the number of changes that are settled."""

    def __init__(self, on_progress: Callable[[int], object] = lambda settled: None) -> None:
        self.done = 0
        self.left_out: dict[str, str] = {}
        self.failed: dict[str, str] = {}
        self._settled = 0
        self._on_progress = on_progress

    def succeed(self, changes: int = 1) -> None:
        self.done += changes
        self._settle(changes)

    def leave_out(self, key: str, reason: str) -> None:
        self.left_out[key] = reason
        self._settle(1)

    def fail(self, key: str, reason: str) -> None:
        self.failed.setdefault(key, reason)
        self._settle(1)

    def _settle(self, changes: int) -> None:
        self._settled += changes
        self._on_progress(self._settled)
