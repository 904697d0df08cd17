"""The size of all stores, and its limit (`--quota-backend-bytes`).

The member that gets a write refuses it before it is proposed. So members with different limits still have equal stores.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from etcdpy.process.limited_warnings import LogLimit

log = logging.getLogger(__name__)

WARNING_PERCENT: Final = 80
WARNING_SECONDS: Final = 60.0
"""The time between two warnings of the same kind."""


class Quota:
    def __init__(self, used_bytes: Callable[[], int], limit_bytes: int) -> None:
        self.used_bytes = used_bytes
        self.limit_bytes = limit_bytes
        self._warning_bytes = limit_bytes * WARNING_PERCENT // 100
        self._almost_full = LogLimit(WARNING_SECONDS)
        self._full = LogLimit(WARNING_SECONDS)

    def has_space(self, more_bytes: int = 0) -> bool:
        """Whether the stores may grow by so much. Logs a warning if they are almost full."""
        used = self.used_bytes()
        if used < self._warning_bytes and used + more_bytes < self.limit_bytes:
            return True
        is_full = used + more_bytes >= self.limit_bytes
        if (self._full if is_full else self._almost_full).passes():
            message = "the store is full, and refuses writes" if is_full else "the store is almost full"
            log.warning(message, extra={"fields": {"bytes": used, "quota": self.limit_bytes}})
        return not is_full
