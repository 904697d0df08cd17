"""Alarms, the status, hashes, and moving the leadership."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from cluster.errors import RequestTimeout
from cluster.members.membership import Member, Membership
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.etcd_files.snapshot.kv_hash import kv_hash
from etcdpy.server.quota import Quota
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Put, Txn
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.maintenance import HASHED_AT_ONCE, Maintenance
from etcdpy.server.v3.service import Service
from raft.messages import Role
from tests.support.http_fakes import Api, FakeNode
from tests.support.v3 import ask, compact_physically, refusal, result, run


def test_a_full_store_refuses_writes_until_there_is_space_and_the_alarm_ends() -> None:
    async def scenario(api: Api) -> None:
        full = (429, "mvcc: database space exceeded")
        for number in range(3):
            await result(api, "kv/put", {"key": str(number), "value": "x" * 40_000})
        assert await refusal(api, "kv/put", {"key": "4", "value": "x" * 40_000}) == full
        assert await refusal(api, "kv/put", {"key": "4"}) == full, "the alarm stands for small writes, too"
        alarm = {"memberID": str(api.node.status.member_id), "alarm": "NOSPACE"}
        assert await result(api, "maintenance/alarm", {}) == {"alarms": [alarm]}
        await result(api, "kv/deleterange", {"key": "0", "range_end": "9"})
        revision = str(api.node.state.v3.store.revision)
        await compact_physically(api, int(revision))
        assert await refusal(api, "kv/put", {"key": "4"}) == full
        assert await result(api, "maintenance/alarm", {"action": "DEACTIVATE", **alarm}) == {"alarms": [alarm]}
        assert await result(api, "kv/put", {"key": "4"}) == {}

    run(scenario, quota_backend_bytes=150_000)


def test_an_alarm_makes_the_member_unhealthy_unless_it_is_excluded() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"})
        assert (await refusal(api, "maintenance/alarm", {"action": 7, "alarm": "NOSPACE"}))[0] == 400
        health = await api.ask("GET", "/health")
        assert (health.status, json.loads(health.body)) == (503, {"health": "false", "reason": "ALARM NOSPACE"})
        assert (await api.ask("GET", "/health?exclude=NOSPACE")).status == 200
        assert (await api.ask("GET", "/readyz")).status == 200
        await result(api, "maintenance/alarm", {"action": "ACTIVATE", "alarm": "CORRUPT"})
        assert b"[-]data_corruption failed: alarm activated: CORRUPT" in (await api.ask("GET", "/readyz")).body

    run(scenario)


def test_alarms_can_be_listed_by_their_kind() -> None:
    async def scenario(api: Api) -> None:
        alarms = [{"memberID": "1", "alarm": "NOSPACE"}, {"memberID": "2", "alarm": "CORRUPT"}]
        for alarm in alarms:
            await result(api, "maintenance/alarm", {"action": "ACTIVATE", **alarm})
        assert await result(api, "maintenance/alarm", {}) == {"alarms": alarms}
        assert await result(api, "maintenance/alarm", {"alarm": "CORRUPT"}) == {"alarms": alarms[1:]}
        errors = (await result(api, "maintenance/status", {}))["errors"]
        assert errors == ["memberID:1 alarm:NOSPACE ", "memberID:2 alarm:CORRUPT "]

    run(scenario)


def test_the_status_shows_each_number_in_its_place() -> None:
    async def scenario(api: Api) -> None:
        empty = await result(api, "maintenance/status", {})
        assert min(int(empty["dbSize"]), int(empty["dbSizeInUse"])) > 0
        for value in ("x" * 50_000, ""):
            await result(api, "kv/put", {"key": "a", "value": value})
        api.node.status = api.node.status._replace(lead=7, term=3, raft_index=9, applied_index=8)
        status = await result(api, "maintenance/status", {})
        assert [status[name] for name in ("leader", "raftTerm", "raftIndex", "raftAppliedIndex")] == list("7398")
        assert 50_000 < int(status["dbSizeInUse"]) == int(status["dbSize"]), "the history is in use"
        assert "errors" not in status
        api.node.status = api.node.status._replace(lead=0)
        assert (await result(api, "maintenance/status", {}))["errors"] == ["etcdserver: no leader"]

    run(scenario)


def test_a_hash_covers_all_keys_at_the_revision_that_was_asked_for() -> None:
    async def scenario(api: Api) -> None:
        store = api.node.state.v3.store
        for number in range(HASHED_AT_ONCE + 1):
            store.put(Put(b"%d" % number))
        revision, before = store.revision, (await result(api, "maintenance/hash", {}))["hash"]
        store.put(Put(b"the last key"))
        store.compact(3)
        assert (await result(api, "maintenance/hashkv", {}))["hash"] != before
        old = await result(api, "maintenance/hashkv", {"revision": revision})
        assert old == {"hash": before, "compact_revision": "3", "hash_revision": str(revision)}

    run(scenario)


def test_only_the_leader_hands_over_and_only_to_a_voter() -> None:
    async def scenario(api: Api) -> None:
        node, path = api.node, "maintenance/transfer-leadership"
        others = Member(7, "voter", ("http://a:1",)), Member(8, "learner", ("http://b:1",), is_learner=True)
        node.membership = Membership(node.membership.cluster_id, [*node.membership.members, *others])
        for target in (8, 9):
            assert await refusal(api, path, {"targetID": target}) == (400, "bad leader transferee")
        assert ((await ask(api, path, {"targetID": 7})).status, node.status.lead) == (200, 7)
        node.status = node.status._replace(role=Role.FOLLOWER)
        assert await refusal(api, path, {"targetID": 7}) == (400, "not leader")

    run(scenario)


@pytest.mark.plain
def test_a_transfer_that_takes_too_long_is_a_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ClusterService, "transfer_leadership", AsyncMock(side_effect=RequestTimeout))

    async def scenario(api: Api) -> None:
        api.node.membership = Membership(1, [*api.node.membership.members, Member(7, "voter", ("http://a:1",))])
        assert await refusal(api, "maintenance/transfer-leadership", {"targetID": 7}) == (503, "request timed out")

    run(scenario)


def test_a_handover_that_fails_is_an_error_and_the_leader_needs_none_to_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(api: Api) -> None:
        node = api.node
        monkeypatch.setattr(node, "transfer_leadership", Mock(side_effect=RequestTimeout))
        node.membership = Membership(1, [*node.membership.members, Member(7, "voter", ("http://a:1",))])
        assert await refusal(api, "maintenance/transfer-leadership", {"targetID": 7}) == (503, "request timed out")
        await result(api, "maintenance/transfer-leadership", {"targetID": node.status.member_id})

    run(scenario)


def test_an_alarm_without_a_member_ends_for_all_members() -> None:
    async def scenario(api: Api) -> None:
        alarm = {"memberID": "7", "alarm": "NOSPACE"}
        await result(api, "maintenance/alarm", {"action": "ACTIVATE", **alarm})
        ended = await result(api, "maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"})
        assert ended == {"alarms": [alarm]}

    run(scenario)


def test_the_header_of_a_hash_has_the_hashed_revision(monkeypatch) -> None:
    monkeypatch.setattr("etcdpy.server.process.scheduler.BUDGET_SECONDS", 0.0)

    async def scenario() -> None:
        node = FakeNode(Store())
        store = node.state.v3.store
        store.txn(Txn([], [Put(b"%d" % number) for number in range(HASHED_AT_ONCE)], []))
        maintenance = Maintenance(
            Service(ClusterService(node, lambda: 1.0), node.state.v3, Quota(int, 1)), Mock(Access), kv_hash
        )
        asyncio.get_running_loop().call_soon(store.put, Put(b"between two portions"))
        assert ((await maintenance.hash_kv({}, Call()))["header"]["revision"], store.revision) == (2, 3)

    asyncio.run(scenario())
