"""Counts durations in buckets for `/metrics`. Fast enough for each request and each fsync."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

REQUEST_BUCKETS: Final = tuple(0.0005 * 2**exponent for exponent in range(13))
RPC_BUCKETS: Final = tuple(0.0005 * 2**exponent for exponent in range(15))
RANGE_BUCKETS: Final = tuple(0.0001 * 2**exponent for exponent in range(20))
DISK_BUCKETS: Final = tuple(0.001 * 2**exponent for exponent in range(14))
NETWORK_BUCKETS: Final = tuple(0.0001 * 2**exponent for exponent in range(16))
TRANSFER_BUCKETS: Final = tuple(0.1 * 2**exponent for exponent in range(10))
DEFRAGMENT_BUCKETS: Final = tuple(0.1 * 2**exponent for exponent in range(13))
HASH_BUCKETS: Final = tuple(0.01 * 2**exponent for exponent in range(15))
DOWNLOAD_BUCKETS: Final = tuple(0.01 * 2**exponent for exponent in range(17))
TTL_BUCKETS: Final = tuple(1.0 * 2**exponent for exponent in range(24))
"""Upper bounds in seconds, the same as in etcd."""
COMPACTION_BUCKETS: Final = tuple(100.0 * 2**exponent for exponent in range(14))
"""In milliseconds."""


class Histogram:
    def __init__(self, buckets: tuple[float, ...]) -> None:
        self.counts = [0] * (len(buckets) + 1)
        self.sum = 0.0
        self._buckets = buckets

    def observe(self, seconds: float) -> None:
        self.counts[bisect_left(self._buckets, seconds)] += 1
        self.sum += seconds

    def add(self, other: Histogram) -> None:
        """Both must have the same buckets."""
        for place, count in enumerate(other.counts):
            self.counts[place] += count
        self.sum += other.sum

    def cumulative(self) -> list[tuple[str, float]]:
        """Each upper bound, with the number of durations that are not longer."""
        total, pairs = 0.0, []
        for bound, count in zip((*map(_as_go_prints, self._buckets), "+Inf"), self.counts, strict=True):
            total += count
            pairs.append((bound, total))
        return pairs

    def count_above(self, seconds: float) -> int:
        """The number of durations above the first bound that is not below `seconds`."""
        return sum(self.counts[bisect_left(self._buckets, seconds) + 1 :])


def _as_go_prints(bound: float) -> str:
    """A query may name a bucket by this text, such as `le="1"`."""
    return str(bound).removesuffix(".0") if bound < 1e6 else f"{bound:e}"
