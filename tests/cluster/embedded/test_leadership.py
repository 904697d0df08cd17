"""`leadership()` runs a block while the member leads."""

import asyncio
import contextlib

import pytest

import cluster
from tests.support.embedded import Counter, Members, from_the_guide, leader_first
from tests.support.waiting import until


def test_the_guides_task_moves_to_the_next_leader_with_a_higher_term(tmp_path):
    lead = from_the_guide("Work that only the leader does", "lead")

    async def scenario():
        working, seen = set(), []

        async def run(name):
            async def work(term):
                seen.append((term, name, states[name].value))
                working.add(name)
                try:
                    await asyncio.Future()
                finally:
                    working.remove(name)

            with pytest.raises(cluster.Stopped):
                await lead(running[name], work)

        async with Members(tmp_path, "abc") as members:
            states = {name: Counter() for name in "abc"}
            running = {name: await members.open(name, state) for name, state in states.items()}
            tasks = {name: asyncio.create_task(run(name)) for name in running}
            await running["a"].propose(5)
            await until(lambda: len(working) == 1 and {one.leader for one in running.values()} == working)
            term, old, _ = max(seen)
            await running[old].close()
            assert (old in working, running[old].leader) == (False, None)
            await tasks[old]
            await until(lambda: working)
            assert max(seen)[0] > term
            assert max(seen)[2] == 5, "it has caught up"
        await asyncio.gather(*tasks.values())

    asyncio.run(scenario())


def test_the_block_is_cancelled_when_the_quorum_is_lost(tmp_path):
    async def scenario():
        async def hold(member, other):
            async with member.leadership():
                closing.append(asyncio.create_task(other.close()))
                await asyncio.Future()

        closing = []
        async with Members(tmp_path, "ab") as members:
            a, b = await members.open_all()
            tasks = [asyncio.create_task(hold(a, b)), asyncio.create_task(hold(b, a))]
            results = await asyncio.gather(*tasks, return_exceptions=True)
            assert {type(result) for result in results} == {cluster.LeadershipLost, cluster.Stopped}
            assert [task.cancelling() for task in tasks] == [0, 0]
            assert not a.is_leader
            assert not b.is_leader
            await asyncio.gather(*closing)

    asyncio.run(scenario())


def test_other_cancellations_and_timeouts_pass_through_the_block(tmp_path):
    async def scenario():
        async def hold():
            async with a.leadership():
                asyncio.current_task().cancel()
                await asyncio.Future()

        async with Members(tmp_path, "a") as members:
            a = await members.open("a")
            with pytest.raises(asyncio.CancelledError):
                await asyncio.create_task(hold())
            with pytest.raises(TimeoutError):
                async with a.leadership(), asyncio.timeout(0):
                    await asyncio.Future()
            async with a.leadership() as term:
                assert (term > 0, a.leader, await a.propose(1)) == (True, "a", 1)
        assert not asyncio.current_task().cancelling(), "the end of the member concerns no block that has ended"

    asyncio.run(scenario())


def test_a_block_that_swallows_its_cancellation_still_ends_with_the_loss(tmp_path):
    async def swallow(member, tasks):
        async with member.leadership():
            tasks.create_task(member.close())
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Future()

    async def scenario():
        async with Members(tmp_path, "a") as members, asyncio.TaskGroup() as tasks:
            a = await members.open("a")
            with pytest.raises(cluster.LeadershipLost):
                await swallow(a, tasks)
            assert not asyncio.current_task().cancelling()

    asyncio.run(scenario())


@pytest.mark.long
def test_the_leadership_finds_the_only_member_whose_work_succeeds(tmp_path, caplog):
    lead = from_the_guide("Work that only the leader does", "lead")

    async def scenario():
        async def fail(term):
            raise OSError("no mail server")

        async def work(term):
            terms.append(term)
            await asyncio.Future()

        terms = []
        async with Members(tmp_path, "abc") as members:
            *broken, good = await leader_first(await members.open_all())
            tasks = [asyncio.create_task(lead(one, work if one is good else fail)) for one in (*broken, good)]
            await until(lambda: terms)
            for count in (1, 2):  # the second time, no task is left on the others
                await good.resign()
                await until(lambda count=count: len(terms) > count)
            assert terms == sorted(set(terms))
        results = await asyncio.gather(*tasks, return_exceptions=True)
        assert list(map(type, results)) == [OSError, OSError, cluster.Stopped]

    asyncio.run(scenario())
    assert "OSError: no mail server" in caplog.text


@pytest.mark.parametrize("names", ["a", "abc"])
@pytest.mark.long
def test_work_that_fails_everywhere_is_retried_with_a_growing_backoff(tmp_path, names):
    async def fail_three_times(member):
        times = []
        while len(times) < 3:
            with contextlib.suppress(OSError):
                async with member.leadership():
                    times.append(asyncio.get_running_loop().time())
                    raise OSError
        return times

    async def scenario():
        async with Members(tmp_path, names) as members:
            for first, second, third in await asyncio.gather(*map(fail_three_times, await members.open_all())):
                assert second - first >= 0.3
                assert third - second >= 0.6

    asyncio.run(scenario())


def test_resign_works_outside_and_inside_a_block(tmp_path):
    async def scenario():
        async with Members(tmp_path, "ab") as members:
            first, second = await leader_first(await members.open_all())
            await second.resign()
            assert first.is_leader
            await first.resign()
            assert (first.is_leader, second.is_leader) == (False, True)
            with pytest.raises(cluster.LeadershipLost):
                async with second.leadership():
                    await second.resign()
            await until(lambda: first.is_leader)

    asyncio.run(scenario())


@pytest.mark.long
def test_a_member_whose_task_has_failed_at_the_loss_does_not_lead_idly_later(tmp_path):
    async def fail_at_the_loss(member):
        async with member.leadership():
            member._node.transfer_leadership()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Future()
            raise OSError("no cleanup")

    async def scenario():
        async with Members(tmp_path, "ab") as members:
            first, second = await leader_first(await members.open_all())
            with pytest.raises(OSError, match="no cleanup"):
                await fail_at_the_loss(first)
            await until(lambda: second.is_leader)
            await second.resign()
            async with second.leadership():
                assert not first.is_leader

    asyncio.run(scenario())
