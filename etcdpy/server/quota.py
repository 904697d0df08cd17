"""The size of all stores, and its limit (`--quota-backend-bytes`).

The member that gets a write refuses it before it is proposed. So members with different limits still have equal stores.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from typing import Final

from cluster.process.log_limit import LogLimit
from etcdpy.base.moved import logger_name
from etcdpy.server.process.memory_limit import MemoryLimit

log = logging.getLogger(logger_name(__name__))

WARNING_PERCENT: Final = 80
WARNING_SECONDS: Final = 60.0
"""The time between two warnings of the same kind."""

BASE_MEMORY_BYTES: Final = 150_000_000
MEMORY_PERCENT: Final = 300
"""A member may need `BASE_MEMORY_BYTES`, plus this share of its quota. Python has one heap for objects of up to 512
bytes, and another for larger ones. Each may grow to 1.5 quotas, and can't lend its free memory to the other. Within
each, `member/repacking.py` makes free memory usable again. See docs/reference/run/sizing.md."""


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


def quota_for(used_bytes: int) -> int:
    """The smallest quota in whole MiB with which such a store is not almost full."""
    return ((used_bytes * 100 // WARNING_PERCENT >> 20) + 1) << 20


def fitting_quota(memory: MemoryLimit) -> int:
    """The largest quota that is safe with this memory. It may be negative."""
    return (memory.size - BASE_MEMORY_BYTES) * 100 // MEMORY_PERCENT


def warn_if_memory_is_short(quota_bytes: int, memory: MemoryLimit | None) -> None:
    """A full store only refuses writes. A member without memory is killed, and again when it loads its data."""
    needed = BASE_MEMORY_BYTES + quota_bytes * MEMORY_PERCENT // 100
    if memory is None or needed <= memory.size:
        return
    fields: dict[str, object] = {"quota": "unlimited", "memory_limit": memory.size, "limit_from": str(memory.source)}
    if quota_bytes < sys.maxsize:
        fields.update(quota=quota_bytes, memory_needed=needed)
    fitting = fitting_quota(memory)
    advice = "give the member more memory" + (f", or set --quota-backend-bytes={fitting}" if fitting > 0 else "")
    log.warning(f"the quota does not fit in memory: {advice}", extra={"fields": fields})
