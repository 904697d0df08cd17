"""Keeps the event history of v2 within the member's memory.

A value of 1 MB that is rewritten 1,000 times counts 1 MB for the quota, and leaves 1 GB of events. The quota can't
count them, because no client could free them. So the events get the room that the stores leave, and only a member that
is short of memory keeps fewer than `--watch-history`. For example, 1,050 MB of memory are enough for stores of 300 MB.
If these have 100 MB, the events may have 200 MB. A watch from an older one gets error 401, as it would later anyway.

Members may keep different numbers of events: no command and no hash depends on them.
"""

from __future__ import annotations

import logging
import sys
from typing import Final

from cluster.process.log_limit import LogLimit
from etcdpy.base.moved import logger_name
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.process.memory_limit import MemoryLimit
from etcdpy.server.quota import WARNING_SECONDS, fitting_quota

log = logging.getLogger(logger_name(__name__))

MIN_BYTES: Final = 16 << 20
"""For the events of a full store. It is a part of `BASE_MEMORY_BYTES`."""


class HistoryRoom:
    """Create it before the state is loaded, and call `tick` at each tick."""

    def __init__(self, state: StateMachine, quota_bytes: int, memory: MemoryLimit | None) -> None:
        self._state = state
        self._shared_bytes = sys.maxsize if memory is None else max(quota_bytes, fitting_quota(memory))
        self._reported = 0
        self._warnings = LogLimit(WARNING_SECONDS)
        self.tick()

    def tick(self) -> None:
        history, room = self._state.v2.store.history, max(self._shared_bytes - self._state.used_bytes(), MIN_BYTES)
        history.limit_memory(room)
        if history.dropped_early > self._reported and self._warnings.passes():
            self._reported = history.dropped_early
            fields = {"events": history.last_index - history.oldest_index + 1, "room_bytes": room}
            log.warning("the v2 watch history is shortened: give the member more memory", extra={"fields": fields})
