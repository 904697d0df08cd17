"""Large reads take turns with each other, and with other clients."""

import asyncio
import itertools

import pytest

from etcdpy.v3.errors import COMPACTED, RequestError
from etcdpy.v3.rpc import large_reads
from etcdpy.v3.store.ranges import RangeResult


@pytest.mark.plain
def test_one_slice_runs_in_each_iteration_of_the_loop_and_a_failure_ends_only_its_read(monkeypatch):
    monkeypatch.setattr(large_reads, "perf_counter", itertools.count().__next__)
    steps, results = [], []

    def read(name, count, error=None):
        def rest():
            for _ in range(count):
                yield steps.append(name)
            if error:
                raise error

        result = RangeResult(1, [], 0, False, False)
        result.rest = rest()
        return result

    async def scenario():
        reads = large_reads.LargeReads()
        for result in (long, read("b", 1, failure)):
            reads.complete(result, results.append)
        while len(results) < 2:
            await asyncio.sleep(0)
            steps.append(".")

    long, failure = read("a", 3), RequestError(COMPACTED)
    asyncio.run(scenario())
    assert ("".join(steps).rstrip("."), results, long.rest) == ("a.b.a..a", [failure, long], None)


@pytest.mark.plain
def test_short_reads_share_a_slice(monkeypatch):
    monkeypatch.setattr(large_reads, "perf_counter", lambda: 1.0)

    async def scenario():
        reads, results = large_reads.LargeReads(), []
        for _ in range(100):
            reads.complete(RangeResult(1, [], 0, False, False), results.append)
        await asyncio.sleep(0)
        return len(results)

    assert asyncio.run(scenario()) == 100
