"""Many scrapes at once take nothing from other clients."""

import asyncio
import time
from types import SimpleNamespace

import pytest
from prometheus_client.core import GaugeMetricFamily

from etcdpy.server.monitoring.scrapes import Scrapes
from etcdpy.server.process.scheduler import BUDGET_SECONDS, CROWD, Share
from etcdpy.server.process.work import Work


class Counting:
    """Its metrics say how often it was read."""

    reads = 0

    def collect(self):
        self.reads += 1
        return [GaugeMetricFamily(f"reads_{number}", "Reads.", self.reads) for number in range(3)]


class StepByStep:
    """The work of a call on a busy member: one step in each iteration of the event loop."""

    async def in_turn(self, step):
        result = step()
        await asyncio.sleep(0)
        return result


def scrape(scrapes):
    return asyncio.create_task(scrapes.handle(SimpleNamespace(work=StepByStep())))


def test_scrapes_that_wait_share_one_text_that_is_newer_than_their_requests():
    async def scenario():
        first = scrape(scrapes)
        await asyncio.sleep(0)  # its first step
        assert collector.reads == 1
        assert not first.done(), "other clients get turns while the text is made"
        others = await asyncio.gather(*(scrape(scrapes) for _ in range(300)))
        assert b"\nreads_2 1\n" in (await first).body
        assert all(b"\nreads_2 2\n" in response.body for response in others)
        assert b"\nreads_2 3\n" in (await scrape(scrapes)).body

    scrapes = Scrapes(collector := Counting())
    asyncio.run(scenario())


def test_a_client_that_leaves_during_its_scrape_fails_no_other_one():
    async def scenario():
        first, second = scrape(scrapes), scrape(scrapes)
        await asyncio.sleep(0)  # its first step
        assert collector.reads == 1
        first.cancel()
        assert b"\nreads_0 2\n" in (await second).body
        with pytest.raises(asyncio.CancelledError):
            await first

    scrapes = Scrapes(collector := Counting())
    asyncio.run(scenario())


def test_a_scrape_does_not_wait_in_line_with_large_reads():
    """Otherwise, an overloaded member would have no metrics."""

    def large_read():
        while True:
            time.sleep(BUDGET_SECONDS)  # so each iteration of the event loop has one step
            steps.append(1)
            yield

    async def scenario():
        for _ in range(readers):
            Work(Share()).start(large_read(), bool)
        response = await Scrapes(Counting()).handle(SimpleNamespace(work=Work(Share())))
        assert b"\nreads_2 1\n" in response.body
        assert len(steps) < readers

    steps, readers = [], CROWD - 2  # in a crowd, a new client may overtake anyway
    asyncio.run(scenario())
