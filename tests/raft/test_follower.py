"""A follower that may not start an election."""

from __future__ import annotations

from tests.raft.network import Network


def test_a_learner_knows_no_leader_while_it_hears_from_none() -> None:
    net = Network(3, learners=[4])
    net.elect(1)
    net.isolate(4)
    net.tick(20)
    assert net[4].status().lead == 0
    net.heal()
    net.tick(1)
    assert net[4].status().lead == 1
