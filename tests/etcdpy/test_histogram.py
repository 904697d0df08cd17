from __future__ import annotations

from etcdpy.histogram import Histogram


def test_a_duration_counts_in_all_buckets_that_are_long_enough() -> None:
    histogram = Histogram((0.1, 1.0))
    for seconds in (0.1, 0.5, 2.0):
        histogram.observe(seconds)
    assert histogram.cumulative() == [("0.1", 1), ("1.0", 2), ("+Inf", 3)]
    assert histogram.sum == 2.6


def test_equal_durations_add_up() -> None:
    histogram = Histogram((1.0,))
    for _ in range(3):
        histogram.observe(0.5)
    assert (histogram.cumulative(), histogram.sum) == ([("1.0", 3), ("+Inf", 3)], 1.5)
