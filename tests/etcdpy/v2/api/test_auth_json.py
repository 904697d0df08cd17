"""Users and roles as JSON."""

from __future__ import annotations

import pytest

from etcdpy.v2.api.auth_json import UserRequest
from tests.support.http_fakes import Api, run


def test_a_role_with_an_empty_pattern_is_refused() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("PUT", "/v2/auth/roles/app", '{"role":"app","permissions":{"kv":{"read":[""]}}}')
        assert (answer.status, api.node.machine.auth.find_role("app")) == (400, None)

    run(scenario)


def test_a_printed_request_does_not_show_its_password() -> None:
    assert "secret" not in repr(UserRequest("u", "secret", (), (), ()))


@pytest.mark.parametrize(("permissions", "status"), [("null", 201), ("[]", 400), ("false", 400), ('""', 400)])
def test_permissions_must_be_an_object_or_null(permissions: str, status: int) -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("PUT", "/v2/auth/roles/app", f'{{"role":"app","permissions":{permissions}}}')
        assert answer.status == status

    run(scenario)
