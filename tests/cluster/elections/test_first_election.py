"""The first election: immediate when a majority is reachable, one candidate at a time, never against a leader."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from cluster.elections.first_election import TICKS_PER_TURN, FirstElection
from tests.cluster.node_harness import TICK_SECONDS, Cluster
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until


def test_members_try_in_turn_until_there_is_a_leader() -> None:
    async def scenario() -> None:
        async with Cluster(3) as cluster:
            elections = [FirstElection(node) for node in cluster.nodes.values()]
            for election in elections:
                election.check()
            await until(lambda: cluster.leader, "the first member's election")
            assert cluster.leader is cluster.nodes[1]
            assert cluster.leader.status.term == 1
            for _ in range(10 * TICKS_PER_TURN):
                for election in elections:
                    election.check()
            await until(lambda: all(node.status.applied_index for node in cluster.nodes.values()))
            assert {node.status.term for node in cluster.nodes.values()} == {1}

    asyncio.run(scenario())


def test_a_member_without_a_majority_starts_no_election() -> None:
    async def scenario() -> None:
        async with Cluster(3) as cluster:
            cluster.network.cut.update((2, 3))
            election = FirstElection(cluster.nodes[1])
            for _ in range(3):
                election.check()
            assert not cluster.nodes[1].status.term
            cluster.network.cut.clear()
            election.check()
            await until(lambda: cluster.leader)

    asyncio.run(scenario())


def test_a_member_starts_no_election_if_there_is_a_leader() -> None:
    async def scenario() -> None:
        async with Cluster(3) as cluster:
            leader = await cluster.elect()
            term = leader.status.term
            follower = cluster.follower()
            follower.campaign()
            answers: list[object] = []
            leader.propose("x", answers.append)
            await until(lambda: answers)
            assert leader.is_leader
            assert leader.status.term == term

    asyncio.run(scenario())


def test_the_second_member_starts_its_election_after_the_turn_of_the_first() -> None:
    async def scenario() -> None:
        async with Cluster(3) as cluster:
            election = FirstElection(cluster.nodes[2])
            for lead in [0] * TICKS_PER_TURN + [2]:
                election.check()
                await asyncio.sleep(TICK_SECONDS)
                assert cluster.nodes[2].status.lead == lead

    in_simulated_time(scenario())


def test_a_member_keeps_its_turn_until_a_majority_is_connected() -> None:
    async def scenario() -> None:
        async with Cluster(3) as cluster:
            election = FirstElection(cluster.nodes[1])
            for cut, lead in (({2, 3}, 0), ({3}, 1)):
                cluster.network.cut = cut
                election.check()
                await asyncio.sleep(TICK_SECONDS)
                assert cluster.nodes[1].status.lead == lead

    in_simulated_time(scenario())


@pytest.mark.parametrize(("member_id", "elections"), [(1, 1), (4, 0)])
def test_a_voter_starts_only_one_election_and_a_learner_none(member_id: int, elections: int) -> None:
    """Later elections need random timeouts, or the votes could be split forever."""
    node = Mock(status=Mock(lead=0, member_id=member_id), membership=Mock(voters=(1, 2, 3)), reachable=lambda: {1, 2})
    election = FirstElection(node)
    for _ in range(5 * TICKS_PER_TURN):
        election.check()
    assert node.campaign.call_count == elections


def test_a_member_that_has_known_a_leader_waits_for_its_election_timeout() -> None:
    node = Mock(membership=Mock(voters=(1, 2, 3)), reachable=lambda: {1, 2})
    election = FirstElection(node)
    for lead in (2, 0):
        node.status = Mock(lead=lead, member_id=1)
        election.check()
    assert not node.campaign.called
