"""`/v2/stats`. The expected responses are those of etcd 3.4.23."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import Mock

import pytest

from cluster.transport.stats import TransportStats
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.v2.api.stats import Stats, go_duration
from etcdpy.server.v2.store.store import Store
from raft.messages import Role
from tests.support.headers import JSON, own_headers
from tests.support.http_fakes import Api, FakeNode, run


def test_stats() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/keys/a", "value=1")
        shown = json.loads((await api.ask("GET", "/v2/stats/self")).body)
        assert list(shown) == [
            "name",
            "id",
            "state",
            "startTime",
            "leaderInfo",
            "recvAppendRequestCnt",
            "sendAppendRequestCnt",
        ]
        assert (shown["id"], shown["state"]) == ("2e1259d415f2a040", "StateLeader")
        assert list(shown["leaderInfo"]) == ["leader", "uptime", "startTime"]
        assert (await api.ask("GET", "/v2/stats/leader")).body == b'{"leader":"2e1259d415f2a040","followers":{}}'
        shown = json.loads((await api.ask("GET", "/v2/stats/store")).body)
        assert (shown["setsSuccess"], shown["watchers"]) == (1, 0)
        api.node.status = api.node.status._replace(role=0)
        answer = await api.ask("GET", "/v2/stats/leader")
        assert (answer.status, answer.body) == (403, b'{"message":"not current leader"}')
        assert own_headers(answer) == [JSON]

    run(scenario)


@pytest.mark.parametrize(("seconds", "uptime"), [(10, "10s"), (60.0625, "1m0.0625s"), (3605, "1h0m5s")])
def test_the_uptime_of_the_leader_begins_with_its_election(seconds: float, uptime: str) -> None:
    node = FakeNode(store := Store())
    node.leader_changes, node.lead_elected_at = 1, 100.0
    stats = Stats(ClusterService(node, lambda: 1.0), store, "", TransportStats(), lambda: 100.0 + seconds, node.now_ns)
    assert json.loads(asyncio.run(stats.of_self(Mock())).body)["leaderInfo"]["uptime"] == uptime


def test_the_traffic_is_shown_for_each_direction_and_each_follower() -> None:
    node, peers = FakeNode(store := Store()), TransportStats()
    peers.sent.add(0.0, 5, 50)
    for now in (0.0, 1.0):
        peers.received.add(now, 1, 10)
    follower = peers.follower(0xA)
    follower.success, follower.fail = 3, 4
    for milliseconds in (2.0, 12.0, 10.0, 8.0):
        follower.latency.add(milliseconds)
    stats = Stats(ClusterService(node, lambda: 1.0), store, "", peers, lambda: 1.0, node.now_ns)

    own = json.loads(asyncio.run(stats.of_self(Mock())).body)
    assert {name: own[name] for name in own if name.startswith(("recv", "send"))} == {
        "recvAppendRequestCnt": 2,
        "recvPkgRate": 2,
        "recvBandwidthRate": 20,
        "sendAppendRequestCnt": 5,
    }
    shown = json.loads(asyncio.run(stats.of_leader(Mock())).body)["followers"]["a"]
    assert shown["counts"] == {"fail": 4, "success": 3}
    latency = {"current": 8, "average": 8, "standardDeviation": 14**0.5, "minimum": 2, "maximum": 12}
    assert shown["latency"] == pytest.approx(latency)


@pytest.mark.parametrize(("leader_changes", "clock_step", "uptime"), [(0, 5, "5s"), (0, -5, "0s"), (1, 5, "2s")])
def test_the_uptime_begins_at_the_election_or_else_at_the_start(
    leader_changes: int, clock_step: int, uptime: str
) -> None:
    node, wall_ns = FakeNode(Store()), Mock(side_effect=[100 * 10**9, (100 + clock_step) * 10**9])
    node.leader_changes, node.lead_elected_at = leader_changes, 48.0
    stats = Stats(ClusterService(node, lambda: 1.0), Store(), "name", TransportStats(), lambda: 50.0, wall_ns)
    assert json.loads(asyncio.run(stats.of_self(Mock())).body)["leaderInfo"]["uptime"] == uptime


def test_the_member_starts_by_its_own_clock_and_the_leader_by_that_of_the_cluster() -> None:
    node, wall_ns = FakeNode(Store()), Mock(side_effect=[10 * 10**9, 500 * 10**9])
    node.now_ns = lambda: 15 * 10**9
    node.leader_changes, node.lead_elected_at = 1, 48.0
    stats = Stats(ClusterService(node, lambda: 1.0), Store(), "name", TransportStats(), lambda: 50.0, wall_ns)
    shown = json.loads(asyncio.run(stats.of_self(Mock())).body)
    assert (shown["startTime"], shown["leaderInfo"]["startTime"]) == ("1970-01-01T00:00:10Z", "1970-01-01T00:00:13Z")


def test_a_whole_minute_or_hour_is_shown_with_its_unit() -> None:
    assert [go_duration(seconds * 10**9) for seconds in (59, 60, 3600)] == ["59s", "1m0s", "1h0m0s"]


def test_the_followers_are_sorted_by_the_text_of_their_ids() -> None:
    node, peers = FakeNode(Store()), TransportStats()
    for member_id in (0xB, 0xA0, 0x2):
        peers.follower(member_id)
    stats = Stats(ClusterService(node, lambda: 1.0), Store(), "", peers, lambda: 1.0, node.now_ns)
    assert list(json.loads(asyncio.run(stats.of_leader(Mock())).body)["followers"]) == ["2", "a0", "b"]


@pytest.mark.parametrize(("lead", "shown"), [(0xAB, "ab"), (0, "")])
def test_a_follower_shows_its_leader_and_its_rate_of_sending(lead: int, shown: str) -> None:
    node, peers = FakeNode(Store()), TransportStats()
    node.status = node.status._replace(role=Role.FOLLOWER, lead=lead)
    for now in (0.0, 1.0):
        peers.sent.add(now, 1, 10)
    stats = Stats(ClusterService(node, lambda: 1.0), Store(), "name", peers, lambda: 1.0, node.now_ns)
    own = json.loads(asyncio.run(stats.of_self(Mock())).body)
    assert (own["name"], own["state"], own["leaderInfo"]["leader"]) == ("name", "StateFollower", shown)
    assert (own["sendPkgRate"], own["sendBandwidthRate"]) == (2, 20)
