"""The clocks of a member, computed from true time: a monotonic clock that is a little too fast or slow, and a wall
clock."""

from __future__ import annotations

MILLION = 1_000_000
EPOCH_NS = 1_700_000_000 * 10**9


class MemberClock:
    """`rate_ppm` is the rate error of the monotonic clock. Each boot of the machine starts it with another value."""

    def __init__(self, rate_ppm: int, monotonic_base_ns: int, wall_offset_ns: int) -> None:
        self.rate_ppm = rate_ppm
        self.monotonic_base_ns = monotonic_base_ns
        self.wall_offset_ns = wall_offset_ns

    def monotonic_ns(self, now_ns: int) -> int:
        return self.monotonic_base_ns + now_ns + now_ns * self.rate_ppm // MILLION

    def set_rate(self, rate_ppm: int, now_ns: int) -> None:
        """Changes the rate from now on, without a jump."""
        before, self.rate_ppm = self.monotonic_ns(now_ns), rate_ppm
        self.monotonic_base_ns += before - self.monotonic_ns(now_ns)

    def wall_ns(self, now_ns: int) -> int:
        return EPOCH_NS + now_ns + self.wall_offset_ns

    def true_duration_ns(self, duration_ns: int) -> int:
        """The true time that passes while this member's monotonic clock counts the duration."""
        return duration_ns * MILLION // (MILLION + self.rate_ppm)
