"""The limits of a leader: how much it sends to a follower, and how long it waits for a transfer."""

from __future__ import annotations

from typing import Any

import pytest

from raft.messages import MessageType
from tests.raft.network import Network


@pytest.mark.parametrize("limit", [{"max_inflight_messages": 2}, {"max_inflight_bytes": 10}])
def test_only_a_follower_that_acknowledges_gets_more_than_the_limit(limit: dict[str, Any]) -> None:
    net = Network(3, **limit)
    net.elect(1)
    net.cut(3, 1, one_way=True)
    for _ in range(5):
        net.propose(1, b"12345")
    assert [len(net.nodes[member].log) for member in (2, 3)] == [1 + 5, 1 + 2]


def test_many_entries_are_split_into_messages_of_a_limited_size() -> None:
    net = Network(3, max_entries_bytes_per_message=10)
    net.elect(1)
    items = [b"item%d" % number for number in range(7)]
    net.propose(1, *items)
    assert net.nodes[2].data == items
    assert max(len(message.entries) for message in net.sent(MessageType.APP)) == 2


def test_a_follower_gets_only_heartbeats_while_its_snapshot_is_on_the_way() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.isolate(3)
    net.propose(1, b"a")
    net.nodes[1].compact()
    net.heal()
    leader.tick()
    net.stabilize(until=lambda: any(message.type == MessageType.SNAP for message in net.wire))
    snapshot = net.wire.pop()
    net.delivered.clear()
    leader.report_unreachable(3)
    net.propose(1, b"b")
    net.tick(3)
    assert {message.type for message in net.delivered if message.to == 3} == {MessageType.HEARTBEAT}
    net.deliver(snapshot)
    net.tick(2)
    assert net.nodes[3].data == [b"a", b"b"]


def test_each_transfer_has_a_whole_election_timeout() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.isolate(3)
    for _ in range(2):
        leader.transfer_leader(3)
        net.tick(9)
        assert leader.status().lead_transferee == 3
        net.tick(1)
        assert leader.status().lead_transferee == 0
