"""The paths of the API, and what it shares with v2."""

from __future__ import annotations

import asyncio

from tests.support.http_fakes import Api, run, running_api
from tests.support.v3 import refusal, result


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


def test_the_quota_is_for_both_apis() -> None:
    async def scenario(api: Api) -> None:
        for number in range(3):
            await result(api, "kv/put", {"key": str(number), "value": "x" * 40_000})
        assert (await api.ask("PUT", "/v2/keys/a", f"value={'x' * 30_000}")).status == 201
        assert (await api.ask("PUT", "/v2/keys/b", "value=1")).status == 500
        assert (await api.ask("DELETE", "/v2/keys/a")).status == 200

    run(scenario, quota_backend_bytes=150_000)
