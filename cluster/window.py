"""Limits what this member has proposed and not yet applied. Everything in the log is in a fixed order, so a small write
or a renewal waits for all of it. Behind the window, in the `CommandQueue`, clients take turns.

**Bytes.** The limit follows the latency of proposals, like a TCP sender that is controlled by delay. If 200 KB were in
flight and took 60 ms, and 30 ms are allowed, then 100 KB fit. Allowed is `QUEUE_NS` on top of the latency
without load, so a distant cluster or a slow disk keeps its throughput. Under constant load, that latency is never
sampled, so disks that slow down are reported separately (`disk_ns`).

**Work.** The expected time to apply the commands is limited, too. A slow command is alone in the window. After it, the
next slow one waits a moment, so that the requests which have piled up don't wait for two.

A single command may exceed both limits.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Final

from cluster.command_queue import Asked, CommandQueue

MIN_BYTES: Final = 64 << 10
MAX_BYTES: Final = 8 << 20
SPARE_BYTES: Final = 8 << 10
"""Small commands may exceed the limit by this much, so that they wait only for what is in flight."""

QUEUE_NS: Final = 20_000_000

PERIOD_NS: Final = 500_000_000
"""The best measurement of this period and the last one counts, because a busy CPU makes single ones too low."""

MAX_WORK_SECONDS: Final = 0.025
"""A command with more is slow."""

REST_NS: Final = 25_000_000
"""The longest time between two slow commands."""

BASE_RISES: Final = 50
"""The latency without load falls at once, but rises by at most 1 ms in this many. It may only seem to rise, because
of the load of other members."""

DISK_WAITS: Final = 3
"""A proposal may wait for this many fsyncs: the one in flight, one that prepares log space, and its own."""


class _Flight:
    """A proposal. `load` is the bytes in flight when it was added, including its own."""

    __slots__ = ("id", "is_spare", "load", "sent_ns", "size", "work")

    def __init__(self, id: int, size: int, work: float, load: int, sent_ns: int, is_spare: bool) -> None:
        self.id = id
        self.is_spare = is_spare
        self.size = size
        self.work = work
        self.load = load
        self.sent_ns = sent_ns


class Window:
    """`limit` is the present limit of bytes. `disk_ns` is the fsync latency of the fastest majority, if slow."""

    def __init__(self, monotonic_ns: Callable[[], int], election_timeout_ns: int) -> None:
        self.limit = MIN_BYTES
        self.disk_ns = 0
        self._monotonic_ns = monotonic_ns
        self._election_timeout_ns = election_timeout_ns
        self._flights: deque[_Flight] = deque()
        self._bytes = 0
        self._work = 0.0
        self._base_ns = 0
        self._base_at_ns = 0
        self._best = MIN_BYTES
        self._period_begun_ns = 0
        self._rests_until_ns = 0

    @property
    def has_slow_command(self) -> bool:
        return self._work > MAX_WORK_SECONDS

    @property
    def is_resting(self) -> bool:
        """Whether `take_from` may have held a slow command back, so that it must be called again soon."""
        return self._rests_until_ns != 0

    def set_disk_latency(self, seconds: float) -> None:
        self.disk_ns = int(seconds * 1e9)

    def take_from(self, queue: CommandQueue, max_bytes: int) -> list[Asked]:
        """The commands for the next proposal, or none. A proposal fills at most half of the window, so that the network
        and the disks work at the same time."""
        now_ns = self._monotonic_ns()
        self._forget_old(now_ns)
        work = MAX_WORK_SECONDS - self._work
        if work <= 0:
            return []
        if self._bytes >= self.limit:
            room = SPARE_BYTES - sum([flight.size for flight in self._flights if flight.is_spare])
            return queue.take(room, work, room, work)
        room = min(self.limit - self._bytes, self.limit // 2, max_bytes)
        return queue.take(room, work, inf, MAX_WORK_SECONDS if self._rests_until_ns else inf)

    def end_rest(self) -> None:
        """Ends the rest if its time is over."""
        if self._rests_until_ns and self._monotonic_ns() >= self._rests_until_ns:
            self._rests_until_ns = 0

    def _forget_old(self, now_ns: int) -> None:
        """A proposal may be lost, and must not hold its room until its timeout. An old limit may be wrong."""
        lost_ns = self._election_timeout_ns + DISK_WAITS * self.disk_ns
        while self._flights and now_ns - self._flights[0].sent_ns > lost_ns + self._work * 1e9:
            self._remove_first()
        age_ns = now_ns - self._period_begun_ns
        period_ns = PERIOD_NS + DISK_WAITS * self.disk_ns
        if age_ns > period_ns:
            self.limit = self._best if age_ns < 2 * period_ns else MIN_BYTES
            self._best, self._period_begun_ns = MIN_BYTES, now_ns

    def add(self, proposal_id: int, size: int, work: float) -> None:
        is_spare = self._bytes >= self.limit
        self._bytes += size
        self._work += work
        self._flights.append(_Flight(proposal_id, size, work, self._bytes, self._monotonic_ns(), is_spare))

    def applied(self, proposal_id: int) -> None:
        """Earlier proposals leave the window, too, because they are lost."""
        for place, flight in enumerate(self._flights):
            if flight.id == proposal_id:
                for _ in range(place + 1):
                    self._remove_first()
                self._measure(flight, self._monotonic_ns())
                return

    def _remove_first(self) -> None:
        flight = self._flights.popleft()
        self._bytes -= flight.size
        self._work = self._work - flight.work if self._flights else 0.0

    def _measure(self, flight: _Flight, now_ns: int) -> None:
        latency_ns = max(now_ns - flight.sent_ns, 1)
        if flight.work > MAX_WORK_SECONDS:
            self._rests_until_ns = now_ns + min(latency_ns // 2, REST_NS)
        elif flight.load <= MIN_BYTES:
            risen_ns = self._base_ns + (now_ns - self._base_at_ns) // BASE_RISES if self._base_at_ns else latency_ns
            self._base_ns, self._base_at_ns = min(latency_ns, risen_ns, self._election_timeout_ns // 4), now_ns
        allowed_ns = self._base_ns + QUEUE_NS + DISK_WAITS * self.disk_ns
        fitting = min(flight.load * allowed_ns // latency_ns, 2 * flight.load, MAX_BYTES)
        self._best = max(self._best, fitting)
        self.limit = max(self.limit, fitting)
