"""The paths of the API, and what it shares with v2."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from cluster.errors import RequestTimeout
from tests.support.http_fakes import Api, running_api
from tests.support.v3 import ask, enable_users, refusal, result, run
from tests.support.v3_transports import Grpc


def test_both_prefixes_work_and_nothing_else() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v3beta/kv/range", '{"key": "YQ=="}')).status == 200
        for path in ("/v3/", "/v3/kv", "/v3/kv/get", "/v3/lock", "/v3beta/x"):
            assert (await api.ask("POST", path, "{}")).status == 404
        for path in ("/v3/kv/range", "/v3/watch", "/v3/lease/keepalive"):
            answer = await api.ask("GET", path)
            assert (answer.status, answer.body) == (405, b"Method Not Allowed\n")

    run(scenario)


def test_the_gateway_can_be_switched_off_without_grpc() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v3/kv/range", '{"key": "YQ=="}')).status == 404
        assert await result(api, "kv/put", {"key": "a"}) == {}

    run(scenario, ((Grpc, True),), enable_grpc_gateway=False)


def test_while_there_may_be_old_members_only_their_list_and_the_status_work(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.v3.service.START_SECONDS", 0.1)

    async def main() -> None:
        async with running_api() as api:
            api.node.cluster_version = "0.1.0"
            assert await refusal(api, "kv/put", {"key": "a"}) == (503, "not capable")
            assert len((await result(api, "cluster/member/list", {}))["members"]) == 1
            assert (await result(api, "maintenance/status", {}))["version"].startswith("3.7.")
            api.node.cluster_version = "0.2.0"
            assert await result(api, "kv/put", {"key": "a"}) == {}

    asyncio.run(main())


def test_the_quota_is_for_both_apis() -> None:
    async def scenario(api: Api) -> None:
        for number in range(3):
            await result(api, "kv/put", {"key": str(number), "value": "x" * 40_000})
        assert (await api.ask("PUT", "/v2/keys/a", f"value={'x' * 30_000}")).status == 201
        assert (await api.ask("PUT", "/v2/keys/b", "value=1")).status == 500
        assert (await api.ask("DELETE", "/v2/keys/a")).status == 200

    run(scenario, quota_backend_bytes=150_000)


FOR_ADMINISTRATORS = (
    "kv/compaction",
    *(f"cluster/member/{change}" for change in ("add", "remove", "update", "promote")),
    *(f"maintenance/{work}" for work in ("alarm", "defragment", "hash", "hashkv", "transfer-leadership")),
    *(f"auth/{switch}" for switch in ("enable", "disable")),
    *(f"auth/user/{method}" for method in ("add", "get", "list", "delete", "changepw", "grant", "revoke")),
    *(f"auth/role/{method}" for method in ("add", "get", "list", "delete", "grant", "revoke")),
)
FOR_USERS = (
    *(f"lease/{method}" for method in ("grant", "timetolive", "leases", "keepalive", "revoke")),
    "cluster/member/list",
    "maintenance/status",
    "maintenance/alarm",
)


def test_only_administrators_may_manage_the_cluster() -> None:
    async def scenario(api: Api) -> None:
        _, ann = await enable_users(api)
        message = {"name": "root", "role": "root", "peerURLs": ["http://a:1"], "revision": 1, "action": "ACTIVATE"}
        for path in FOR_ADMINISTRATORS:
            assert (await refusal(api, path, message, ann))[1].endswith("permission denied"), path
            assert (await refusal(api, path, message))[1].endswith("user name is empty"), path
        assert await refusal(api, "maintenance/hash", {}, ann) == (403, "permission denied")

    run(scenario)


def test_the_other_methods_need_a_login() -> None:
    async def scenario(api: Api) -> None:
        _, ann = await enable_users(api)
        for path in FOR_USERS:
            assert b"user name is empty" in (await ask(api, path, {"ID": 7})).body, path
            assert (await ask(api, path, {"ID": 7}, ann)).status == 200, path

    run(scenario)


READ = {"requestRange": {"key": "a"}}
LOCAL_READ = {"requestRange": {"key": "a", "serializable": True}}


@pytest.mark.parametrize(
    ("status", "requests"),
    [
        (
            503,
            [
                ("kv/range", {"key": "a", "limit": 1}),
                ("kv/txn", {"compare": [{"key": "a"}]}),
                ("kv/txn", {"success": [LOCAL_READ], "failure": [READ]}),
                ("cluster/member/list", {"linearizable": True}),
                *((path, {}) for path in ("lease/timetolive", "lease/leases", "lease/keepalive", "maintenance/alarm")),
                *((f"auth/{path}", {}) for path in ("status", "user/get", "user/list")),
                *((f"auth/role/{path}", {}) for path in ("get", "list")),
            ],
        ),
        (
            200,
            [
                ("kv/range", LOCAL_READ["requestRange"]),
                ("kv/txn", {"success": [LOCAL_READ]}),
                ("cluster/member/list", {}),
                ("maintenance/status", {}),
            ],
        ),
    ],
    ids=["current", "local"],
)
def test_a_member_without_a_majority_answers_only_local_reads(status: int, requests: list[tuple[str, Any]]) -> None:
    async def scenario(api: Api) -> None:
        api.node.failure = RequestTimeout()
        for path, message in requests:
            assert (await ask(api, path, message)).status == status, (path, message)

    run(scenario)


def test_a_missing_field_is_empty_or_zero() -> None:
    """Clients leave out such fields."""
    urls = {"peerURLs": ["http://a:1"]}
    no_user, no_role = (400, "user name not found"), (400, "role name not found")
    requests: tuple[tuple[str, dict[str, Any], tuple[int, str]], ...] = (
        ("kv/deleterange", {}, (400, "key is not provided")),
        ("kv/txn", {"success": [{}]}, (400, "key not found")),
        ("auth/role/add", {}, (400, "role name is empty")),
        ("auth/role/grant", {"perm": {"key": "a"}}, no_role),
        ("lease/revoke", {}, (404, "requested lease not found")),
        ("cluster/member/add", {}, (400, "given member URLs are invalid")),
        *((f"cluster/member/{change}", urls, (404, "member not found")) for change in ("remove", "update", "promote")),
        ("auth/user/add", {"options": {"no_password": True}}, (400, "user name is empty")),
        *((f"auth/user/{method}", {}, no_user) for method in ("get", "delete", "changepw", "grant", "revoke")),
        *((f"auth/role/{method}", {}, no_role) for method in ("get", "delete", "revoke")),
    )

    async def scenario(api: Api) -> None:
        for path, message, expected in requests:
            assert await refusal(api, path, message) == expected, path
        assert await result(api, "kv/compaction", {}) == {}
        assert await result(api, "lease/grant", {"ID": 7}) == {"ID": "7", "TTL": "2"}

    run(scenario)


def test_no_version_is_a_target_for_a_downgrade():
    async def scenario(api):
        for message, text in (
            ({"version": "3.4"}, "invalid downgrade target version"),
            ({"action": "ENABLE", "version": "old"}, "wrong downgrade target version format"),
            ({"action": "CANCEL"}, "no inflight downgrade job"),
        ):
            assert await refusal(api, "maintenance/downgrade", message) == (400, text)

    run(scenario)
