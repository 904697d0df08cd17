"""Other threads use `member.blocking`, and get a clear error for anything else."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import cluster
from tests.support.embedded import QUICK, Counter, Members, from_the_guide

member_in_thread = from_the_guide("Threads and synchronous views", "member_in_thread")


def opened(tmp_path, names="a", config=QUICK):
    return member_in_thread(Counter, name="a", peers=Members(tmp_path, names).peers, data_dir=tmp_path, config=config)


def test_threads_propose_and_read(tmp_path):
    with opened(tmp_path) as member, ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(member.blocking.propose, [1] * 20)) == list(range(1, 21))
        value, thread = member.blocking.read(lambda counter: (counter.value, threading.current_thread()))
        assert value == 20
        assert thread is not threading.current_thread()
        with pytest.raises(ValueError, match="nothing to add"):
            member.blocking.propose(0)
        with pytest.raises(ZeroDivisionError):
            member.blocking.read(lambda counter: counter.value / 0)
        with pytest.raises(TypeError, match="function is 'value'"):
            member.blocking.read("value")
    with pytest.raises(cluster.Stopped):
        member.blocking.propose(1)


def test_coroutines_refuse_another_event_loop(tmp_path):
    async def lead():
        async with member.leadership():
            pass

    with opened(tmp_path) as member:
        requests = member.read, member.ready, member.snapshot, member.wait, member.close, lead
        for request in (*requests, lambda: member.propose(1), lambda: member.remove_member("b")):
            with pytest.raises(RuntimeError, match=r"another event loop.*member\.blocking"):
                asyncio.run(request())
        assert member.blocking.propose(1) == 1


def test_blocking_refuses_the_members_own_thread(tmp_path):
    with opened(tmp_path) as member, pytest.raises(RuntimeError, match="would block the member's own event loop"):
        member.blocking.read(lambda _: member.blocking.propose(1))


def test_a_waiting_thread_learns_of_the_members_end(tmp_path):
    with ThreadPoolExecutor(1) as threads:
        with opened(tmp_path, "ab") as member:
            waiting = threads.submit(member.blocking.propose, 1)
        with pytest.raises(cluster.Stopped):
            waiting.result()


def test_a_thread_times_out_while_the_event_loop_hangs(tmp_path):
    async def scenario():
        async with Members(tmp_path, "a") as members:
            a = await members.open("a", config=QUICK._replace(request_timeout_seconds=0.05))
            with ThreadPoolExecutor(1) as threads, pytest.raises(cluster.RequestTimeout):
                threads.submit(a.blocking.propose, 1).result()

    asyncio.run(scenario())


def test_a_closed_member_needs_no_event_loop_to_refuse_a_thread(tmp_path):
    async def scenario():
        async with Members(tmp_path, "a") as members:
            a = await members.open("a")
        with ThreadPoolExecutor(1) as threads, pytest.raises(cluster.Stopped):
            threads.submit(a.blocking.propose, 1).result()

    asyncio.run(scenario())
