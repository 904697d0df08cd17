"""`/v2/auth` on a member that is behind the others. The conformance scenarios have the usual requests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any
from unittest.mock import AsyncMock

import pytest

from cluster.errors import RequestTimeout
from etcdpy.server.login.passwords import Busy, Passwords
from etcdpy.server.v2.auth.model import Role
from etcdpy.server.v2.errors import UNAUTHORIZED, EtcdError
from tests.support.http_fakes import Api, run
from tests.support.passwords import basic
from tests.support.waiting import until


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
        api.node.propose = lambda command, done, client: done(EtcdError(UNAUTHORIZED, "Insufficient credentials"))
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


def test_a_watch_has_the_permissions_of_its_user_and_not_those_of_guests() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/auth/users/root", '{"user":"root","password":"secret"}')
        api.node.machine.auth.enable(guest_is_open=False)
        login = f"Authorization: {basic('root', 'secret')}\r\n"
        watch = asyncio.create_task(api.ask("GET", "/v2/keys/a?wait=true", headers=login))
        await until(lambda: api.store.hub.count, "a watch")
        api.node.machine.auth.put_role(Role("other"))
        api.store.set("/a", "1", False, None, False, 0)
        assert b'"value":"1"' in (await watch).body

    run(scenario)


@pytest.mark.parametrize(("guest", "status"), [("etcd", 200), ("none", 401)])
def test_metrics_need_a_login_only_if_guests_have_no_access(guest: str, status: int) -> None:
    async def scenario(api: Api) -> None:
        api.node.machine.auth.put_user("root", "hash", None, None, None, True)
        api.node.machine.auth.enable(guest_is_open=False)
        assert (await api.ask("GET", "/metrics")).status == status

    run(scenario, auth_guest=guest)


@pytest.mark.parametrize("change", ["grant", "revoke"])
def test_a_list_of_roles_cannot_be_combined_with_a_change_of_them(change: str) -> None:
    async def scenario(api: Api) -> None:
        api.node.machine.auth.put_user("ann", "hash", None, None, None, True)
        answer = await api.ask("PUT", "/v2/auth/users/ann", f'{{"user":"ann","roles":["root"],"{change}":["root"]}}')
        assert answer.status == 400

    run(scenario)


def test_a_user_can_read_the_metrics_if_guests_have_no_access() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/auth/users/root", '{"user":"root","password":"secret"}')
        api.node.machine.auth.enable(guest_is_open=False)
        assert (await api.ask("GET", "/metrics", headers=f"Authorization: {basic('root', 'secret')}\r\n")).status == 200

    run(scenario, auth_guest="none")


def test_a_role_with_empty_changes_is_created_and_one_with_real_changes_must_have_no_permissions() -> None:
    async def scenario(api: Api) -> None:
        for patterns, status in (("[]", 201), ('["/b"]', 400)):
            body = f'{{"role":"app","permissions":{{"kv":{{"read":["/a"]}}}},"grant":{{"kv":{{"read":{patterns}}}}}}}'
            assert (await api.ask("PUT", "/v2/auth/roles/app", body)).status == status

    run(scenario)


@pytest.mark.parametrize("is_enabled", [False, True])
@pytest.mark.parametrize(("method", "status"), [("GET", 404), ("DELETE", 500)])
def test_only_a_change_must_first_catch_up(
    method: str, status: int, is_enabled: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/auth/users/root", '{"user":"root","password":"secret"}')
        if is_enabled:
            api.node.machine.auth.enable(guest_is_open=True)
        monkeypatch.setattr(api.node, "read_index", lambda done: done(RequestTimeout()))
        answer = await api.ask(method, "/v2/auth/roles/app", headers=f"Authorization: {basic('root', 'secret')}\r\n")
        assert answer.status == status

    run(scenario)


@pytest.mark.parametrize("quirks", [False, True])
def test_only_with_quirks_the_lists_lack_names_with_an_underscore(quirks: bool) -> None:
    async def scenario(api: Api) -> None:
        for name in ("ann", "_ben"):
            api.node.machine.auth.put_user(name, "hash", None, None, None, True)
            api.node.machine.auth.put_role(Role(name))
        for kind in ("users", "roles"):
            listed = (await api.ask("GET", f"/v2/auth/{kind}")).body
            assert (b"ann" in listed, b"_ben" in listed) == (True, not quirks)

    run(scenario, v2_quirks=quirks)
