"""Counts the traffic between members, for the stats API and for metrics.

The rules come from etcd 3.4 (etcdserver/api/v2stats): rates are calculated from the last 200 samples, and are 0 after a
second without traffic. Latencies are in milliseconds.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from typing import Final

from raft.messages import Message, MessageType

WINDOW_SAMPLES: Final = 200
STALE_SECONDS: Final = 1.0


class AppendTraffic:
    """The number and the current rate of append messages in one direction."""

    __slots__ = ("_window", "count")

    def __init__(self) -> None:
        self.count = 0
        self._window: deque[tuple[float, int, int]] = deque(maxlen=WINDOW_SAMPLES)

    def add(self, now: float, appends: int, size_bytes: int) -> None:
        self.count += appends
        self._window.append((now, appends, size_bytes))

    def rates(self, now: float) -> tuple[float, float]:
        """Appends and bytes per second."""
        window = self._window
        if not window or now - window[-1][0] > STALE_SECONDS:
            window.clear()
            return 0.0, 0.0
        seconds = window[-1][0] - window[0][0]
        if seconds <= 0:
            return 0.0, 0.0
        return sum(sample[1] for sample in window) / seconds, sum(sample[2] for sample in window) / seconds


class Latency:
    """Mean and standard deviation (Welford's algorithm), in milliseconds."""

    __slots__ = ("_square_sum", "average", "count", "current", "maximum", "minimum")

    def __init__(self) -> None:
        self.count = 0
        self.current = self.average = self.minimum = self.maximum = self._square_sum = 0.0

    def add(self, milliseconds: float) -> None:
        self.count += 1
        distance = milliseconds - self.average
        self.average += distance / self.count
        self._square_sum += distance * (milliseconds - self.average)
        self.minimum = milliseconds if self.count == 1 else min(self.minimum, milliseconds)
        self.maximum = max(self.maximum, milliseconds)
        self.current = milliseconds

    @property
    def standard_deviation(self) -> float:
        return math.sqrt(self._square_sum / self.count) if self.count else 0.0


class FollowerStats:
    """The counters for one other member. Only a leader has successes and latencies. A latency is the time from an
    append with entries to its acknowledgement, so it includes the follower's fsync. Only one message is measured at a
    time."""

    __slots__ = (
        "_awaited_index",
        "_sent_at",
        "disconnections",
        "fail",
        "latency",
        "received_bytes",
        "sent_bytes",
        "success",
    )

    def __init__(self) -> None:
        self.latency = Latency()
        self.success = 0
        self.fail = 0
        self.disconnections = 0
        self.sent_bytes = 0
        self.received_bytes = 0
        self._awaited_index = 0
        self._sent_at = 0.0

    def sent(self, message: Message, now: float) -> None:
        if not self._awaited_index and message.entries and message.type == MessageType.APP:
            self._awaited_index = message.entries[-1].index
            self._sent_at = now

    def received(self, message: Message, now: float) -> None:
        if message.type != MessageType.APP_RESP:
            return
        if message.reject:
            self._awaited_index = 0
            return
        self.success += 1
        if 0 < self._awaited_index <= message.index:
            self._awaited_index = 0
            self.latency.add((now - self._sent_at) * 1000)

    def failed(self, count: int) -> None:
        self.fail += count
        self._awaited_index = 0


def _unmeasured(way: str, member_id: int) -> Callable[[bool], object]:
    return bool


class TransportStats:
    """The counters of this member. Times are those of the event loop's clock, in seconds.

    `begin_transfer` is called with "send" or "receive" and the other member when the transfer of a snapshot begins. Its
    result is called at the end, with whether the transfer has succeeded."""

    def __init__(self) -> None:
        self.sent = AppendTraffic()
        self.received = AppendTraffic()
        self.followers: dict[int, FollowerStats] = {}
        self.heartbeats_dropped = 0
        self.begin_transfer: Callable[[str, int], Callable[[bool], object]] = _unmeasured

    def follower(self, member_id: int) -> FollowerStats:
        stats = self.followers.get(member_id)
        if stats is None:
            stats = self.followers[member_id] = FollowerStats()
        return stats
