"""Requests to the JSON gateway: limits and permissions."""

from __future__ import annotations

import asyncio
import json

import pytest

from cluster.members.membership import Membership
from etcdpy.server.process import scheduler
from etcdpy.server.v3 import service
from etcdpy.server.v3.commands import Put
from tests.support.http_fakes import Api, parse_answer, request_bytes, run
from tests.support.passwords import basic
from tests.support.v3 import ADMINISTRATOR, ask, enable_users, refusal, result
from tests.support.waiting import until


def test_a_learner_answers_only_reads() -> None:
    async def scenario(api: Api) -> None:
        own = api.node.membership.get(api.node.status.member_id)
        assert own is not None
        api.node.membership = Membership(api.node.membership.cluster_id, [own._replace(is_learner=True)])
        api.node.status = api.node.status._replace(lead=7)
        refused = (503, "rpc not supported for learner")
        assert await refusal(api, "kv/txn", {}) == refused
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


def test_with_users_in_v2_only_their_root_may_use_v3() -> None:
    """An upgrade from a version without v3 gives nobody new access."""

    async def scenario(api: Api) -> None:
        for user in ("root", "ann"):
            body = json.dumps({"user": user, "password": "secret"})
            assert (await api.ask("PUT", f"/v2/auth/users/{user}", body)).status == 201
        assert (await api.ask("PUT", "/v2/auth/enable")).status == 200
        text = "the v2 API has authentication: log in as its user root, with HTTP Basic or --user, or enable "
        text += "authentication in v3"
        for authorization in ("", basic("ann", "secret"), basic("root", "wrong"), "token"):
            assert await refusal(api, "kv/range", {"key": "a"}, authorization) == (401, text)
        root = basic("root", "secret")
        assert await result(api, "kv/range", {"key": "a"}, root) == {}
        for path, message in ADMINISTRATOR:
            assert await refusal(api, "kv/range", {"key": "a"}) == (401, text)
            await result(api, path, message, root)
        token = (await result(api, "auth/authenticate", {"name": "root", "password": "other"}))["token"]
        assert await result(api, "kv/range", {"key": "a"}, token) == {}, "v3's own users count from now on"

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

    run(scenario)


def test_a_body_that_is_not_a_request_is_an_error_and_an_empty_one_has_no_fields() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v3/kv/txn", " \n")).status == 200
        assert (await api.ask("POST", "/v3/kv/txn", "{} more")).status == 200
        assert json.loads((await api.ask("POST", "/v3/kv/txn", "{")).body)["code"] == 3
        assert json.loads((await api.ask("POST", "/v3/lease/keepalive", "{")).body)["code"] == 2
        assert (await api.ask("POST", "/v3/lease/keepalive", "{}{")).body.count(b'"result"') == 1

    run(scenario)


def test_the_limit_of_a_request_counts_its_texts_and_the_values_of_all_its_operations() -> None:
    async def scenario(api: Api) -> None:
        puts = [{"requestPut": {"key": key, "value": "x" * 1100}} for key in "ab"]
        assert await refusal(api, "kv/txn", {"success": puts}) == (400, "request is too large")
        assert await refusal(api, "auth/role/add", {"name": "x" * 2001}) == (400, "request is too large")

    run(scenario, max_request_bytes=2000)


@pytest.mark.parametrize("path", ["kv/range", "lease/keepalive"])
def test_a_request_is_refused_if_v2_gets_users_before_its_body_arrives(path: str) -> None:
    async def scenario(api: Api) -> None:
        request = request_bytes("POST", f"/v3/{path}", '{"key":"YQ=="}', headers="Expect: 100-continue\r\n")
        async with api.connected() as (reader, writer), asyncio.timeout(10):
            writer.write(request[:-1])
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 100 ")
            api.node.machine.auth.enabled = True
            writer.write(request[-1:])
            assert parse_answer(await reader.read()).status == 401

    run(scenario)


def test_a_client_with_a_token_may_read_from_a_member_that_is_behind() -> None:
    """The member learns that authentication is on while the request waits."""

    async def scenario(api: Api) -> None:
        root, _ = await enable_users(api)
        api.node.state.v3.auth.enabled, api.node.held = False, []
        reading = asyncio.create_task(result(api, "kv/range", {"key": "a"}, root))
        (confirm,) = await until(lambda: api.node.held)
        api.node.state.v3.auth.enabled = True
        confirm()
        assert await reading == {}

    run(scenario)


def test_the_body_of_a_client_without_access_is_not_read() -> None:
    async def scenario(api: Api) -> None:
        api.node.machine.auth.enabled = True
        request = request_bytes("POST", "/v3/kv/put", headers="Expect: 100-continue\r\nContent-Length: 0\r\n")
        assert (await api.raw(request)).startswith(b"HTTP/1.1 401 ")

    run(scenario)


@pytest.mark.plain
def test_streams_need_the_version_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "START_SECONDS", -1.0)

    async def scenario(api: Api) -> None:
        api.node.cluster_version = "0.1.0"
        assert b"not capable" in (await ask(api, "lease/keepalive", {"ID": 7})).body

    run(scenario)


def test_the_keys_and_values_of_a_request_may_be_as_large_as_the_limit() -> None:
    async def scenario(api: Api) -> None:
        answers = [await ask(api, "kv/put", {"key": "a", "value": "x" * size}) for size in (99, 100)]
        assert [answer.status for answer in answers] == [200, 400]

    run(scenario, max_request_bytes=100)


def test_only_post_executes_a_request() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("PUT", "/v3/kv/put", '{"key":"YQ=="}')).status == 405
        assert api.node.state.v3.store.revision == 1

    run(scenario)


def test_a_path_that_is_not_clean_is_redirected_with_its_method() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("POST", "/v3//kv/put", "{}")
        assert (answer.status, answer.header("Location")) == (307, "/v3/kv/put")

    run(scenario)


def test_an_empty_authorization_header_is_no_token() -> None:
    async def scenario(api: Api) -> None:
        api.node.state.v3.auth.enabled = True
        assert await refusal(api, "kv/put", {"key": "a", "value": "1"}, " ") == (400, "user name is empty")

    run(scenario)


def test_larger_limits_also_allow_the_json_for_them() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "kv/put", {"key": "a", "value": "x" * 1_999_999})
        answer = await api.ask("POST", "/v3/kv/txn", json.dumps({"unknown": "{" * 20_000}))  # as in 4000 operations
        assert answer.status == 200

    run(scenario, max_request_bytes=2_000_000, max_txn_ops=4000)


def test_a_call_ends_at_its_deadline_and_leaves_the_queue_of_the_lock() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "lock/lock", {})
        for timeout, status in (("20m", 504), ("soon", 400)):
            assert (
                await api.ask("POST", "/v3/lock/lock", "{}", headers=f"Grpc-Timeout: {timeout}\r\n")
            ).status == status
        await until(lambda: len(api.node.state.v3.store.keys.living) == 1)

    run(scenario)


@pytest.mark.plain
@pytest.mark.parametrize(("patience", "status"), [(0.0, 408), (60.0, 200)])
def test_a_large_read_ends_soon_after_its_client_has_hung_up(monkeypatch, patience, status) -> None:
    monkeypatch.setattr(scheduler, "HALF_CLOSED_SECONDS", patience)
    hang_ups = []
    monkeypatch.setattr(scheduler.Share, "hang_up", _counting(scheduler.Share.hang_up, hang_ups))

    async def scenario(api: Api) -> None:
        for number in range(1500):
            api.node.state.v3.store.put(Put(b"a%d" % number))
        api.node.held = held = []
        hang_ups.clear()
        async with api.connected() as (reader, writer):
            writer.write(request_bytes("POST", "/v3/kv/range", '{"key":"YQ==","range_end":"Yg=="}', closes=False))
            writer.write_eof()
            await until(lambda: held and hang_ups)
            held.pop()()
            assert parse_answer(await reader.read()).status == status

    run(scenario)


def _counting(function, calls):
    return lambda *arguments: calls.append(function(*arguments))
