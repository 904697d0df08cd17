"""CPU time counts for the client and the method that have used it."""

import asyncio
import time

from etcdpy.server.process.memory import MEMBER_BYTES
from etcdpy.server.process.record import DELAYS, REFUSALS
from tests.support.steps import new_work


def use_cpu(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        pass


def test_the_steps_of_a_call_count_for_its_method_without_the_time_off_the_cpu():
    def steps(reading):
        for _ in range(3):
            with reading.part() as other:
                use_cpu(0.004)
                time.sleep(0.01)
                other.name("Put")
            yield

    async def scenario():
        reading, idle = new_work(), new_work()
        reading.name("Range")
        begun = time.thread_time()
        await reading.finish(steps(reading))
        used = time.thread_time() - begun
        use_cpu(0.004)
        await idle.in_turn(bool)
        assert 0.011 < reading.share.methods["Range"] <= reading.share.cpu_seconds < used + 0.002

    asyncio.run(scenario())


def test_waiting_for_memory_and_its_refusal_are_counted():
    async def scenario():
        work, delays, refusals = new_work(), DELAYS["memory"], REFUSALS["memory"]
        pool = work.share.memory.lasting
        assert [work.reserve(pool, MEMBER_BYTES, int) for _ in range(2)] == [True, False]
        assert pool.reserve_now(work.share, MEMBER_BYTES) is None
        assert (work.share.throttled, DELAYS["memory"], REFUSALS["memory"]) == (1, delays + 1, refusals + 1)

    asyncio.run(scenario())
