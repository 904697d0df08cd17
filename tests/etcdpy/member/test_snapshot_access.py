"""With the authentication of v3, only a client with the role `root` gets a snapshot."""

from __future__ import annotations

import asyncio

import bcrypt
import pytest

from etcdpy.login.credentials import Credentials
from etcdpy.member.snapshot_access import SnapshotAccess
from etcdpy.v3.auth.model import AuthState, User
from tests.support.http_fakes import Api, run
from tests.support.passwords import basic
from tests.support.v3 import enable_users


def allows(credentials: Credentials, *, enabled: bool = True) -> bool:
    hashed = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()
    state = AuthState()
    state.enabled = enabled
    state.users = {"admin": User(hashed, ("root",)), "ann": User(hashed, ("reader",)), "robot": User("", ("root",))}

    async def ask() -> bool:
        return await SnapshotAccess(state, bcrypt_cost=4).allows(credentials)

    return asyncio.run(ask())


@pytest.mark.parametrize(
    ("user", "password", "is_allowed"),
    [("admin", "secret", True), ("admin", "wrong", False), ("ann", "secret", False), ("robot", "", False)],
)
def test_a_client_needs_the_password_of_an_administrator(user: str, password: str, is_allowed: bool) -> None:
    assert allows(Credentials(basic(user, password).encode())) is is_allowed


def test_a_certificate_counts_as_a_login() -> None:
    assert allows(Credentials(common_name="admin"))
    assert not allows(Credentials(common_name="ann"))


def test_a_client_without_a_login_gets_one_only_while_authentication_is_off() -> None:
    assert allows(Credentials(), enabled=False)
    assert not allows(Credentials())


def test_the_check_of_v2_can_still_use_the_credentials() -> None:
    credentials = Credentials(basic("admin", "secret").encode())
    assert allows(credentials)
    assert credentials.digest == b""


def test_the_route_refuses_a_client_without_a_login() -> None:
    async def scenario(api: Api) -> None:
        await enable_users(api)
        assert (await api.ask("POST", "/snapshot")).status == 401

    run(scenario)


def test_an_unknown_user_gets_none() -> None:
    assert not allows(Credentials(basic("nobody", "secret").encode()))
    assert not allows(Credentials(common_name="nobody"))


def test_a_certificate_is_no_login_for_a_user_without_a_password() -> None:
    assert not allows(Credentials(common_name="robot"))
