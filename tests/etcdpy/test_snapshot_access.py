"""A snapshot has the keys of v3, too, so it needs an administrator of v3."""

from __future__ import annotations

import asyncio

import bcrypt
import pytest

from etcdpy.login.credentials import Credentials
from etcdpy.snapshot_access import SnapshotAccess
from etcdpy.v3.commands import AuthDisable, UserChangePassword
from tests.etcdpy.v3.auth.states import state_with
from tests.support.http_fakes import Api, run
from tests.support.passwords import basic
from tests.support.v3 import enable_users

HASH = bcrypt.hashpw(b"right", bcrypt.gensalt(4)).decode()
PASSWORDS = UserChangePassword("root", HASH), UserChangePassword("ann", HASH)


@pytest.mark.parametrize("is_enabled", [True, False])
def test_with_authentication_only_an_administrator_with_the_right_password_is_allowed(is_enabled: bool) -> None:
    state = state_with(*PASSWORDS) if is_enabled else state_with(*PASSWORDS, AuthDisable())
    logins = [basic("root", "right"), basic("root", "wrong"), basic("ann", "right"), basic("bob", "right"), ""]

    async def allowed() -> list[bool]:
        access = SnapshotAccess(state, bcrypt_cost=4)
        return [await access.allows(Credentials(login.encode(), None, "")) for login in logins]

    assert asyncio.run(allowed()) == [True] + [not is_enabled] * 4


def test_the_route_refuses_a_client_without_a_login() -> None:
    async def scenario(api: Api) -> None:
        await enable_users(api)
        assert (await api.ask("POST", "/snapshot")).status == 401

    run(scenario)
