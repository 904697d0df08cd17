from __future__ import annotations

import asyncio

from cluster.forked import run_in_child
from etcdpy.histogram import Histogram, SharedHistogram


def test_a_duration_counts_in_all_buckets_that_are_long_enough() -> None:
    for histogram in (Histogram((0.1, 1.0)), SharedHistogram((0.1, 1.0))):
        for seconds in (0.1, 0.5, 2.0):
            histogram.observe(seconds)
        assert histogram.cumulative() == [("0.1", 1), ("1.0", 2), ("+Inf", 3)]
        assert histogram.sum == 2.6


def test_a_shared_histogram_has_the_durations_of_forked_children() -> None:
    histogram = SharedHistogram((0.1, 1.0))

    async def scenario() -> None:
        await run_in_child(lambda: histogram.observe(0.5))

    asyncio.run(scenario())
    assert histogram.cumulative() == [("0.1", 0), ("1.0", 1), ("+Inf", 1)]
    assert histogram.sum == 0.5


def test_equal_durations_add_up() -> None:
    for histogram in (Histogram((1.0,)), SharedHistogram((1.0,))):
        for _ in range(3):
            histogram.observe(0.5)
        assert (histogram.cumulative(), histogram.sum) == ([("1.0", 3), ("+Inf", 3)], 1.5)
