"""Users and roles as JSON."""

from __future__ import annotations

import pytest

from etcdpy.base.golang.json_values import JsonError
from etcdpy.server.v2.api.auth_json import (
    UserRequest,
    check_patterns,
    one_user_json,
    read_role,
    read_user,
    role_json,
    roles_json,
    users_json,
)
from etcdpy.server.v2.auth.model import AuthError, AuthState, Permissions, Role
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


def test_a_user_is_read_as_in_go() -> None:
    """The case of a name doesn't matter, and `null` clears a list but not a text."""
    body = b'{"USER":"a","user":null,"roles":["x"],"roles":null,"grant":[],"revoke":["y"]} more'
    assert read_user(body) == UserRequest("a", "", None, (), ("y",))
    with pytest.raises(JsonError):
        read_user(b'{"roles":"root"}')


@pytest.mark.parametrize("show_hidden", [True, False])
def test_names_with_an_underscore_are_listed_only_on_request(show_hidden: bool) -> None:
    state = AuthState(lambda: None)
    state.put_user("_user", "hash", None, None, None, True)
    state.put_role(Role("_role"))
    assert users_json(state, show_hidden) == {"users": [{"user": "_user"}] if show_hidden else None}
    assert ("_role" in str(roles_json(state, show_hidden))) == show_hidden


def test_a_user_is_shown_with_its_roles_and_their_permissions() -> None:
    state = AuthState(lambda: None)
    state.put_role(Role("app", Permissions(("/r",), ("/w",))))
    state.put_user("ann", "hash", ("app",), None, None, True)
    shown = {"role": "app", "permissions": {"kv": {"read": ("/r",), "write": ("/w",)}}}
    assert one_user_json(state, "ann") == {"user": "ann", "roles": [shown]}


def test_a_new_role_is_shown_with_the_empty_changes_that_it_was_sent_with() -> None:
    shown = role_json(Role("app", Permissions(), Permissions((), None), Permissions(None, ())))
    assert (shown["grant"], shown["revoke"]) == (
        {"kv": {"read": (), "write": None}},
        {"kv": {"read": None, "write": ()}},
    )


def test_null_in_the_place_of_the_patterns_means_none() -> None:
    assert read_role(b'{"role":"app","permissions":{"kv":null},"grant":null}') == Role("app")


def test_an_empty_pattern_for_writing_is_refused_too() -> None:
    with pytest.raises(AuthError, match="empty permission pattern"):
        check_patterns(Role("app", Permissions(None, ("",))))
