from __future__ import annotations

from etcdpy.server.histogram import Histogram


def test_a_duration_counts_in_all_buckets_that_are_long_enough() -> None:
    histogram = Histogram((0.1, 1.0))
    for seconds in (0.1, 0.5, 2.0):
        histogram.observe(seconds)
    assert histogram.cumulative() == [("0.1", 1), ("1", 2), ("+Inf", 3)]
    assert histogram.sum == 2.6


def test_equal_durations_add_up() -> None:
    histogram = Histogram((1.0,))
    for _ in range(3):
        histogram.observe(0.5)
    assert (histogram.cumulative(), histogram.sum) == ([("1", 3), ("+Inf", 3)], 1.5)


def test_bounds_are_written_as_go_writes_them() -> None:
    bounds = [bound for bound, _ in Histogram((0.0001, 2.0, 819200.0, 1048576.0)).cumulative()]
    assert bounds == ["0.0001", "2", "819200", "1.048576e+06", "+Inf"]


def test_the_count_above_a_time_begins_after_its_bucket() -> None:
    histogram = Histogram((0.05, 0.1024, 0.2))
    for seconds in (0.01, 0.1, 0.11, 9.0):
        histogram.observe(seconds)
    assert histogram.count_above(0.1) == 2
