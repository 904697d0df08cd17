"""The one deadline of a stop.

Docker kills a process 10 s after SIGTERM. If each step of the stop only had its own timeout, they would add up to more.
So each step ends in time to leave the later ones what they need, and what it doesn't use is theirs. For example, a
stalled upload takes the first 5 s. Then the checkpoint has 2.5 s instead of its usual 3.
"""

from __future__ import annotations

import asyncio
import math
from typing import Final

from etcdpy.server.process.forced_exit import ForcedExit

STOP_SECONDS = 9.0

# What each step leaves to the later ones.
AFTER_REQUESTS: Final = 4.0
AFTER_LATE_REQUESTS: Final = 3.0
AFTER_LOG_FEED: Final = 2.7
AFTER_REPLICA: Final = 1.5
AFTER_PORTS: Final = 1.3
"""The log needs up to a second, if its reader is slow."""
AFTER_EXIT: Final = 0.2
"""The kernel frees the memory."""


class StopDeadline:
    """Create it when the stop begins, in the running event loop."""

    def __init__(self) -> None:
        self._now = asyncio.get_running_loop().time
        self._end = self._now() + STOP_SECONDS
        self._exit: ForcedExit | None = None

    def seconds(self, leaving: float, at_most: float = math.inf) -> float:
        """The time of a step that begins now."""
        return max(0.0, min(at_most, self._end - leaving - self._now()))

    def enforce(self, cause: str) -> None:
        """Ends the process at the deadline, because no timeout can interrupt a call to a hanging disk."""
        if self._exit is None and self._end < math.inf:
            self._exit = ForcedExit(self.seconds(AFTER_EXIT), cause)

    def lift(self) -> None:
        """For a damaged member, whose memory may have the only copy of its data."""
        self._end = math.inf
        if self._exit is not None:
            self._exit.cancel()
