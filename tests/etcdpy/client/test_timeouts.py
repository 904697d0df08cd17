"""Waits share timers, but none ends early or never."""

import asyncio
import random

from etcdpy.client.aio.timeouts import Timeouts


def test_each_wait_ends_after_its_own_time_whatever_happens_to_the_others():
    async def scenario():
        loop, draw = asyncio.get_running_loop(), random.Random(1)
        timeouts = Timeouts(loop)

        async def time_out(seconds):
            begun = loop.time()
            await timeouts.wait(loop.create_future(), seconds)
            assert loop.time() - begun >= seconds - 1e-6

        expiring = []
        for _ in range(300):
            seconds, fate = draw.choice([-1, 0, 0.01, 0.02, 0.05, 3600]), draw.randrange(3)
            if fate == 0 and seconds < 1:
                expiring.append(asyncio.create_task(time_out(seconds)))
                continue
            woken = loop.create_future()
            loop.call_soon(woken.set_result, None) if fate else loop.call_soon(woken.cancel)
            await asyncio.wait([asyncio.create_task(timeouts.wait(woken, seconds))])
        await asyncio.wait_for(asyncio.gather(*expiring), 30)
        assert sum(not timer.cancelled() for timer in loop._scheduled) <= 1

    asyncio.run(scenario())
