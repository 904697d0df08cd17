"""Users, roles and logins over HTTP."""

from __future__ import annotations

from tests.support.http_fakes import Api, run
from tests.support.v3 import ADMINISTRATOR, refusal, result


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
