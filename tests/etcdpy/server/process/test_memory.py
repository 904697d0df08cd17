"""Reservations: bounded, without starvation, and a stalled client gives way."""

import asyncio
from random import Random

import pytest

from etcdpy.server.process import memory
from etcdpy.server.process.memory import CONNECTION_BYTES, FREE_BYTES, MEMBER_BYTES, STALL_SECONDS, Memory, Pool
from etcdpy.server.process.record import Record
from tests.support.simulated_time import in_simulated_time
from tests.support.steps import new_work, reserve_response


@pytest.mark.parametrize("seed", range(20))
def test_the_limits_hold_and_every_reservation_is_granted_in_the_end(seed):
    async def scenario():
        dice, pool, open_ones = Random(seed), Pool(), []
        owners = [Record() for _ in range(dice.choice((1, 5, 300)))]
        for _ in range(600):
            if dice.random() < 0.7:
                open_ones.append(pool.reserve(dice.choice(owners), int(10 ** dice.uniform(3, 8.3)), int))
            elif open_ones:
                open_ones.pop(dice.randrange(len(open_ones))).release()
            await asyncio.sleep(0)
            granted = [one for one in open_ones if one.is_granted]
            assert pool.total == sum(one.size for one in granted) <= 2 * MEMBER_BYTES + len(owners) * FREE_BYTES
            own = [one.size for one in granted if one.owner is owners[0]]
            assert len(own) == 1 or sum(own) <= CONNECTION_BYTES
        while open_ones:
            granted = [one for one in open_ones if one.is_granted]
            assert granted
            open_ones.remove(granted[0])
            granted[0].release()
            await asyncio.sleep(0)
        assert pool.total == 0

    in_simulated_time(scenario())


def test_a_small_reservation_never_waits_for_other_connections():
    async def scenario():
        pool = Pool()
        for _ in range(1000):
            pool.reserve(Record(), 1 << 20, int)
        await asyncio.sleep(0)
        assert pool.reserve(Record(), FREE_BYTES, int).is_granted

    in_simulated_time(scenario())


@pytest.mark.plain
def test_a_stalled_client_loses_its_call_only_if_it_is_in_the_way(monkeypatch):
    async def scenario():
        monkeypatch.setattr(memory, "monotonic", asyncio.get_running_loop().time)
        pool = Pool()
        stalled, busy = pool.reserve(Record(), MEMBER_BYTES, int), pool.reserve(Record(), MEMBER_BYTES, int)
        stalled.wait_for_client(stalled.release)
        await asyncio.sleep(10 * STALL_SECONDS)
        assert pool.total == 2 * MEMBER_BYTES
        busy.wait_for_client(busy.release)
        waiting = pool.reserve(Record(), 1 << 20, int)
        await asyncio.sleep(STALL_SECONDS / 2)
        assert (waiting.is_granted, stalled.size, busy.size) == (True, 0, MEMBER_BYTES)

    in_simulated_time(scenario())


@pytest.mark.plain
@pytest.mark.parametrize(("pool_for", "jammed_mib"), [(Memory.for_request, 72), (Memory.for_response, 16)])
def test_jammed_uploads_get_more_memory_for_one_burst_and_leave_room_for_others(monkeypatch, pool_for, jammed_mib):
    async def scenario():
        monkeypatch.setattr(memory, "monotonic", asyncio.get_running_loop().time)
        pool, proxy = pool_for(Memory(), 1 << 20), Record()
        for _ in range(2):
            burst = [pool.reserve(proxy, 1 << 20, int) for _ in range(100)]
            burst[0].wait_for_client(burst[0].release)
            for _ in range(5):
                await asyncio.sleep(0.4)
                burst[0].some_data_moved()
            assert pool.total == CONNECTION_BYTES
            await asyncio.sleep(1)
            assert pool.total == jammed_mib << 20
            burst.append(pool.reserve(Record(), 2 << 20, int))
            assert burst[-1].is_granted
            for reservation in burst:
                reservation.release()

    in_simulated_time(scenario())


def test_a_call_that_ends_frees_its_memory_and_stops_waiting():
    async def scenario():
        holder, waiter, begun = new_work(), new_work(), []
        waiter.share = holder.share
        for work in (holder, waiter):
            reserve_response(work, CONNECTION_BYTES, lambda work=work: begun.append(work.has_ended))
        assert begun == [False]
        waiter.end()
        holder.end()
        assert (begun, holder.share.memory.for_response(CONNECTION_BYTES).total) == ([False, True], 0)

    in_simulated_time(scenario())
