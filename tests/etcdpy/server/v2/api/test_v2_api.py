"""The clients that may use each path of the API while authentication is on."""

from __future__ import annotations

import json

import pytest

from tests.support.http_fakes import Api, run
from tests.support.passwords import basic

STATE = ("/v2/members", "/v2/machines", "/v2/stats/self", "/v2/stats/leader", "/v2/stats/store", "/metrics")
FOR_ROOT = (
    ("GET", "/v2/auth/users"),
    ("GET", "/v2/auth/roles/guest"),
    ("DELETE", "/v2/auth/enable"),
    ("POST", "/v2/members"),
    ("PUT", "/v2/members/1"),
    ("DELETE", "/v2/members/1"),
    ("GET", "/debug/vars"),
    ("PUT", "/config/local/log"),
    ("POST", "/snapshot"),
)


async def enable_users(api: Api) -> None:
    for user in ("root", "ann"):
        await api.ask("PUT", f"/v2/auth/users/{user}", json.dumps({"user": user, "password": "secret"}))
    assert (await api.ask("PUT", "/v2/auth/enable")).status == 200


async def status(api: Api, method: str, path: str, *login: str) -> int:
    return (await api.ask(method, path, headers=f"Authorization: {basic(*login)}\r\n" if login else "")).status


@pytest.mark.parametrize(("auth_guest", "for_guests"), [("none", 401), ("etcd", 200)])
def test_guests_see_the_state_of_the_cluster_unless_they_may_do_nothing(auth_guest: str, for_guests: int) -> None:
    async def scenario(api: Api) -> None:
        assert await status(api, "GET", STATE[0]) == 200
        await enable_users(api)
        for path in STATE:
            logins = ((), ("ann", "wrong"), ("ann", "secret"))
            assert [await status(api, "GET", path, *login) for login in logins] == [for_guests, for_guests, 200], path

    run(scenario, auth_guest=auth_guest)


def test_only_root_manages_users_members_and_the_process() -> None:
    async def scenario(api: Api) -> None:
        await enable_users(api)
        for method, path in FOR_ROOT:
            for login in ((), ("root", "wrong"), ("ann", "secret")):
                assert await status(api, method, path, *login) == 401, (method, path, login)

    run(scenario)
