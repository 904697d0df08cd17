"""How current a member must be for each kind of call."""

import asyncio

import pytest

from cluster.errors import ClusterError, RequestTimeout
from cluster.members.membership import Member, Membership
from etcdpy.base.protocol import freshness
from etcdpy.server.v2.store.store import Store
from tests.support.http_fakes import FakeNode, never_confirms, policy_of
from tests.support.simulated_time import in_simulated_time
from tests.support.v3 import ALL, ask, enable_users, log_in, refusal, result, run

TIMEOUT = 7
LOCAL_READ = {"key": "a", "serializable": True}


def member(situation):
    """Member 1 of three, whose ReadIndex requests time out."""
    node = FakeNode(Store())
    node.membership = Membership(1, [Member(id, f"m{id}", (f"http://m{id}:1",)) for id in (1, 2, 3)])
    node.status = node.status._replace(member_id=1, lead={"stalled": 2, "survivor": 1}.get(situation, 0))
    node.member_versions = lambda: {1: "0.4.0", 2: "0.4.0" if situation == "stalled" else None, 3: None}
    node.read_index = lambda done: asyncio.get_running_loop().call_later(TIMEOUT, done, RequestTimeout())
    rules = policy_of(node)
    rules.has_caught_up = situation != "restarted"
    return rules


@pytest.mark.parametrize(
    ("kind", "restarted", "survivor", "stalled"),
    [
        ("LINEARIZABLE", "refused at 7", "refused at 7", "refused at 7"),
        ("SERIALIZABLE", "refused at 7", "served at 0", "served at 0"),
        ("DISPLAY", "refused at 0", "served at 1", "served at 1"),
        ("RECOVERY", "served at 1", "served at 0", "served at 7"),
        ("STATISTICS", "served at 1", "served at 0", "served at 0"),
        ("LOCAL", "served at 0", "served at 0", "served at 0"),
        ("OPTIONAL", "served at 0", "served at 1", "served at 1"),
    ],
)
def test_a_member_that_cannot_catch_up(kind, restarted, survivor, stalled):
    async def outcome(situation):
        rules, now = member(situation), asyncio.get_running_loop().time
        begun = now()
        try:
            assert not await rules.catch_up(getattr(freshness, kind))
        except ClusterError:
            return f"refused at {now() - begun:.0f}"
        return f"served at {now() - begun:.0f}"

    async def scenario():
        assert [await outcome(one) for one in ("restarted", "survivor", "stalled")] == [restarted, survivor, stalled]

    in_simulated_time(scenario())


def test_after_a_start_a_member_serves_no_v3_read_or_watch_before_it_has_caught_up():
    reads = [
        ("kv/range", LOCAL_READ),
        ("kv/txn", {"success": [{"requestRange": LOCAL_READ}]}),
        ("watch", {"create_request": {"key": "a"}}),
        ("maintenance/hashkv", {}),
    ]

    async def scenario(api):
        for path, message in reads:
            assert b"still catching up" in (await ask(api, path, message)).body, path
        await result(api, "maintenance/status", {})

    run(scenario, ALL[:2], at_start=never_confirms)


def test_a_member_that_has_had_a_majority_needs_no_earlier_call_to_serve_reads_without_one():
    async def scenario(api):
        api.node.failure = RequestTimeout()
        await result(api, "kv/range", LOCAL_READ)

    run(scenario, ALL[:1])


def test_without_a_majority_the_own_users_decide_about_a_login_and_a_snapshot():
    async def scenario(api):
        await enable_users(api)
        api.node.failure = RequestTimeout()
        assert await refusal(api, "auth/authenticate", {"name": "root", "password": "newer?"}) == (503, "no leader")
        for user, is_allowed in (("root", True), ("ann", False)):
            answer = await ask(api, "maintenance/snapshot", {}, await log_in(api, user))
            assert (b"blob" in answer.body) == is_allowed

    run(scenario, ALL[:1])
