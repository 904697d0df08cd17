"""Ranges that arrive together begin in their order, for one slice of time in each iteration of the event loop."""

import asyncio
import itertools
from functools import partial

import pytest

from etcdpy.v3.rpc import range_queue

pytestmark = pytest.mark.plain


@pytest.fixture(autouse=True)
def three_ranges_fill_a_slice(monkeypatch):
    monkeypatch.setattr(range_queue, "perf_counter", itertools.count(0, 0.4 * range_queue.SLICE_SECONDS).__next__)


def begun_after_each_iteration(count, iterations):
    async def scenario():
        queue, begun, seen = range_queue.RangeQueue(), [], []
        for number in range(count):
            queue.add(partial(begun.append, number))
        for _ in range(iterations):
            seen.append(len(begun))
            await asyncio.sleep(0)
        assert begun == sorted(begun)
        return seen

    return asyncio.run(scenario())


def test_each_iteration_begins_the_ranges_of_one_slice():
    assert begun_after_each_iteration(8, 4) == [3, 6, 8, 8]


def test_the_number_of_waiting_ranges_has_a_limit():
    assert begun_after_each_iteration(range_queue.MAX_WAITING + 50, 1) == [50]
