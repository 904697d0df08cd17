"""`/v2/auth` on a member that is behind the others. The conformance scenarios have the usual requests."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from unittest.mock import AsyncMock

import pytest

from cluster.errors import RequestTimeout
from etcdpy.login.passwords import Busy, Passwords
from etcdpy.v2.errors import UNAUTHORIZED, EtcdError
from tests.support.http_fakes import Api, run
from tests.support.passwords import basic


@pytest.mark.parametrize(("password", "status"), [("secret", 201), ("wrong", 401)])
def test_root_can_work_directly_after_enabling_authentication_through_another_member(
    password: str, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/auth/users/root", '{"user":"root","password":"secret"}')

        def after_catching_up(ask: Callable[..., None]) -> Callable[..., None]:
            def asked(*arguments: Any) -> None:
                if not api.node.machine.auth.enabled:
                    api.node.machine.auth.enable(guest_is_open=True)
                ask(*arguments)

            return asked

        for name in ("propose", "read_index"):
            monkeypatch.setattr(api.node, name, after_catching_up(getattr(api.node, name)))
        headers = f"Authorization: {basic('root', password)}\r\n"
        assert (await api.ask("PUT", "/v2/auth/roles/app", '{"role":"app"}', headers=headers)).status == status

    run(scenario)


def test_a_change_is_refused_if_its_permission_ends_before_it_is_applied() -> None:
    async def scenario(api: Api) -> None:
        api.node.failure = EtcdError(UNAUTHORIZED, "Insufficient credentials")
        assert (await api.ask("PUT", "/v2/auth/roles/app", '{"role":"app"}')).status == 401

    run(scenario)


def test_a_change_that_times_out_is_a_server_error() -> None:
    async def scenario(api: Api) -> None:
        api.node.failure = RequestTimeout()
        answer = await api.ask("PUT", "/v2/auth/roles/app", '{"role":"app"}')
        assert (answer.status, answer.body) == (500, b'{"message":"Internal Server Error"}')

    run(scenario)


def test_a_password_that_cannot_be_hashed_is_refused() -> None:
    async def scenario(api: Api) -> None:
        body = '{"user":"u","password":"%s"}' % ("x" * 100)
        assert (await api.ask("PUT", "/v2/auth/users/u", body)).status == 400

    run(scenario)


def test_a_client_can_try_again_if_too_many_passwords_are_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Passwords, "hash", AsyncMock(side_effect=Busy()))

    async def scenario(api: Api) -> None:
        assert (await api.ask("PUT", "/v2/auth/users/u", '{"user":"u","password":"p"}')).status == 503

    run(scenario)


@pytest.mark.parametrize("kind", ["user", "role"])
def test_the_name_in_the_body_must_be_the_one_in_the_url(kind: str) -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("PUT", f"/v2/auth/{kind}s/a", f'{{"{kind}":"b","password":"p"}}')
        assert answer.status == 400

    run(scenario)


@pytest.mark.parametrize("path", ["users", "users/ann", "roles"])
def test_an_invalid_query_is_an_error_as_in_etcd(path: str) -> None:
    async def scenario(api: Api) -> None:
        api.node.machine.auth.put_user("ann", "hash", None, None, None, True)
        assert [(await api.ask("GET", f"/v2/auth/{path}?a={value}")).status for value in ("1", "%zz")] == [200, 500]

    run(scenario)


def test_only_delete_disables_authentication() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v2/auth/enable")).status == 405

    run(scenario)
