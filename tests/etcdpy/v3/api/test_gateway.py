"""Requests to the JSON gateway: paths, limits, and who may use it."""

from __future__ import annotations

import asyncio
import json
import time
from typing import Final

import pytest

from cluster.members.membership import Membership
from tests.support.http_fakes import Api, run, running_api
from tests.support.passwords import basic
from tests.support.v3 import ask, refusal, result

ADMINISTRATOR: Final[tuple[tuple[str, dict[str, str]], ...]] = (
    ("auth/user/add", {"name": "root", "password": "other"}),
    ("auth/user/grant", {"user": "root", "role": "root"}),
    ("auth/enable", {}),
)
"""Switches authentication on."""


def test_keys_are_written_read_and_deleted() -> None:
    async def scenario(api: Api) -> None:
        assert await result(api, "kv/put", {"key": "a", "value": "1"}) == {}
        pair = {"key": "a", "value": "1", "create_revision": "2", "mod_revision": "2", "version": "1"}
        assert await result(api, "kv/range", {"key": "a"}) == {"kvs": [pair], "count": "1"}
        assert await result(api, "kv/deleterange", {"key": "a", "prev_kv": True}) == {
            "deleted": "1",
            "prev_kvs": [pair],
        }
        assert await result(api, "kv/range", {"key": "a"}) == {}

    run(scenario)


def test_both_prefixes_work_and_nothing_else() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v3beta/kv/range", '{"key": "YQ=="}')).status == 200
        for path in ("/v3/", "/v3/kv", "/v3/kv/get", "/v3/lock/lock", "/v3beta/x"):
            assert (await api.ask("POST", path, "{}")).status == 404
        for path in ("/v3/kv/range", "/v3/watch", "/v3/lease/keepalive"):
            answer = await api.ask("GET", path)
            assert (answer.status, answer.body) == (405, b"Method Not Allowed\n")

    run(scenario)


def test_the_whole_api_can_be_switched_off() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v3/kv/range", '{"key": "YQ=="}')).status == 404
        assert (await api.ask("GET", "/v2/keys/")).status == 200

    run(scenario, enable_grpc_gateway=False)


def test_while_there_may_be_old_members_only_their_list_and_the_status_work() -> None:
    async def main() -> None:
        async with running_api() as api:
            api.node.cluster_version = "0.1.0"
            assert await refusal(api, "kv/put", {"key": "a"}) == (400, "not capable")
            assert len((await result(api, "cluster/member/list", {}))["members"]) == 1
            assert (await result(api, "maintenance/status", {}))["version"].startswith("3.5.")
            api.node.cluster_version = "0.2.0"
            assert await result(api, "kv/put", {"key": "a"}) == {}

    asyncio.run(main())


def test_the_first_request_waits_for_the_version_also_if_the_other_members_started_much_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        async with running_api() as api:
            api.node.cluster_version = "0.1.0"
            now = time.monotonic
            monkeypatch.setattr(time, "monotonic", lambda: now() + 60)
            asyncio.get_running_loop().call_later(0.2, setattr, api.node, "cluster_version", "0.2.0")
            assert await result(api, "kv/put", {"key": "a"}) == {}

    asyncio.run(main())


def test_a_learner_answers_only_reads() -> None:
    async def scenario(api: Api) -> None:
        own = api.node.membership.get(api.node.status.member_id)
        assert own is not None
        api.node.membership = Membership(api.node.membership.cluster_id, [own._replace(is_learner=True)])
        refused = (400, "rpc not supported for learner")
        assert await refusal(api, "kv/put", {"key": "a"}) == refused
        assert await refusal(api, "cluster/member/list", {}) == refused
        assert await refusal(api, "kv/range", {"key": "a"}) == refused
        assert await result(api, "kv/range", {"key": "a", "serializable": True}) == {}
        assert (await result(api, "maintenance/status", {}))["isLearner"] is True
        stream = await ask(api, "watch", {"create_request": {"key": "a"}})
        assert json.loads(stream.body)["error"]["message"] == f"etcdserver: {refused[1]}"

    run(scenario)


def test_too_large_requests_are_refused_and_the_member_goes_on() -> None:
    async def scenario(api: Api) -> None:
        for size in (2001, 1_000_000):
            assert await refusal(api, "kv/put", {"key": "a", "value": "x" * size}) == (400, "request is too large")
        assert await result(api, "kv/put", {"key": "a", "value": "x" * 1900}) == {}
        puts = [{"requestPut": {"key": str(number)}} for number in range(129)]
        assert await refusal(api, "kv/txn", {"success": puts}) == (400, "too many operations in txn request")

    run(scenario, max_request_bytes=2000)


def test_deep_json_is_refused() -> None:
    async def scenario(api: Api) -> None:
        depth = 100_000
        deep = '{"success":[{"requestTxn":' * depth + "{}" + "}]}" * depth
        for body in (deep, "[" * depth, '{"key":' * depth):
            assert (await api.ask("POST", "/v3/kv/txn", body)).status == 400
        assert await result(api, "kv/range", {"key": "a"}) == {}

    run(scenario, max_request_bytes=10 << 20)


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
        await result(api, "kv/compaction", {"revision": revision, "physical": True})
        assert await refusal(api, "kv/put", {"key": "4"}) == full
        assert await result(api, "maintenance/alarm", {"action": "DEACTIVATE", **alarm}) == {"alarms": [alarm]}
        assert await result(api, "kv/put", {"key": "4"}) == {}

    run(scenario, quota_backend_bytes=150_000)


def test_with_users_in_v2_only_their_root_may_use_v3() -> None:
    """An upgrade from a version without v3 gives nobody new access."""

    async def scenario(api: Api) -> None:
        for user in ("root", "ann"):
            body = json.dumps({"user": user, "password": "secret"})
            assert (await api.ask("PUT", f"/v2/auth/users/{user}", body)).status == 201
        assert (await api.ask("PUT", "/v2/auth/enable")).status == 200
        text = "the v2 API has authentication: log in as its user root, with HTTP Basic"
        for authorization in ("", basic("ann", "secret"), basic("root", "wrong"), "token"):
            assert await refusal(api, "kv/range", {"key": "a"}, authorization) == (401, text)
        root = basic("root", "secret")
        assert await result(api, "kv/range", {"key": "a"}, root) == {}
        for path, message in ADMINISTRATOR:
            await result(api, path, message, root)
        token = (await result(api, "auth/authenticate", {"name": "root", "password": "other"}))["token"]
        assert await result(api, "kv/range", {"key": "a"}, token) == {}, "v3's own users count from now on"

    run(scenario)


def test_users_may_only_do_what_their_roles_allow() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "auth/role/add", {"name": "app"})
        permission = {"permType": "READWRITE", "key": "a", "range_end": "b"}
        await result(api, "auth/role/grant", {"name": "app", "perm": permission})
        await result(api, "auth/user/add", {"name": "ann", "password": "secret"})
        await result(api, "auth/user/grant", {"user": "ann", "role": "app"})
        for path, message in ADMINISTRATOR:
            await result(api, path, message)

        login = {"name": "ann", "password": "secret"}
        wrong = (400, "authentication failed, invalid user ID or password")
        assert await refusal(api, "auth/authenticate", {**login, "password": "x"}) == wrong
        token = (await result(api, "auth/authenticate", login))["token"]
        assert await result(api, "kv/put", {"key": "a1"}, token) == {}
        denied = (403, "permission denied")
        assert await refusal(api, "kv/put", {"key": "b"}, token) == denied
        assert await refusal(api, "kv/range", {"key": "a", "range_end": "c"}, token) == denied
        nested = {"success": [{"requestTxn": {"failure": [{"requestRange": {"key": "b"}}]}}]}
        assert await refusal(api, "kv/txn", nested, token) == denied
        assert await refusal(api, "auth/user/list", {}, token) == denied
        assert await refusal(api, "kv/put", {"key": "a1"}) == (400, "user name is empty")
        assert await refusal(api, "kv/put", {"key": "a1"}, f"{token}x") == (401, "invalid auth token")

        root = (await result(api, "auth/authenticate", {"name": "root", "password": "other"}))["token"]
        await result(api, "auth/user/changepw", {"name": "ann", "password": "new"}, root)
        assert await refusal(api, "kv/put", {"key": "a1"}, token) == (401, "invalid auth token")

        await result(api, "auth/role/grant", {"name": "app", "perm": {"permType": 7, "key": "x"}}, root)
        new = (await result(api, "auth/authenticate", {**login, "password": "new"}))["token"]
        assert await refusal(api, "kv/range", {"key": "x"}, new) == denied, "an unknown type gives no permission"

    run(scenario)


def test_a_user_may_have_any_name() -> None:
    async def scenario(api: Api) -> None:
        for path, message in ADMINISTRATOR:
            await result(api, path, message)
        root = (await result(api, "auth/authenticate", {"name": "root", "password": "other"}))["token"]
        for name in ("a:b", "\u00fc", "x y"):
            await result(api, "auth/user/add", {"name": name, "password": "secret:1"}, root)
            assert "token" in await result(api, "auth/authenticate", {"name": name, "password": "secret:1"})

    run(scenario)


def test_strange_values_get_an_error_and_not_an_exception() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v3/kv/put", r'{"key":"YQ==","lease":"\ud800"}')).status == 400
        assert (await api.ask("POST", "/v3/auth/user/add", r'{"name":"\ud800","password":"x"}')).status == 200
        await result(api, "maintenance/alarm", {"action": "ACTIVATE", "alarm": 7, "memberID": 1})
        assert (await result(api, "maintenance/status", {}))["errors"] == ["memberID:1 alarm:7 "]

    run(scenario)


def test_a_small_request_cannot_cause_much_work() -> None:
    async def scenario(api: Api) -> None:
        many = 500_000
        answer = await api.ask("POST", "/v3/lease/keepalive", "{}" * many)
        assert json.loads(answer.body)["error"]["message"] == "etcdserver: too many requests"
        for part in ("{}", "0"):
            answer = await api.ask("POST", "/v3/kv/txn", f'{{"compare":[{",".join([part] * many)}]}}')
            assert json.loads(answer.body)["error"] == "etcdserver: too many operations in txn request"

        await result(api, "kv/put", {"key": "a", "value": "x" * 1_000_000})
        status, text = await refusal(api, "kv/txn", {"success": [{"requestRange": {"key": "a"}}] * 100})
        assert (status, text.partition(" (")[0]) == (429, "grpc: received message larger than max")

    run(scenario)


def test_the_quota_is_for_both_apis() -> None:
    async def scenario(api: Api) -> None:
        for number in range(3):
            await result(api, "kv/put", {"key": str(number), "value": "x" * 40_000})
        assert (await api.ask("PUT", "/v2/keys/a", f"value={'x' * 30_000}")).status == 201
        assert (await api.ask("PUT", "/v2/keys/b", "value=1")).status == 500
        assert (await api.ask("DELETE", "/v2/keys/a")).status == 200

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
