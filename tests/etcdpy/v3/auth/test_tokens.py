"""Tokens: each member accepts those of the others, until something about the user changes."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.v3.auth.model import AuthState
from etcdpy.v3.auth.tokens import caller_of, make_token
from etcdpy.v3.commands import AuthDisable, AuthEnable, Caller, UserAdd, UserChangePassword, UserDelete
from etcdpy.v3.errors import RequestError
from tests.etcdpy.v3.auth.states import state_with

USERS = (UserAdd("änn.b", "hash 1"), UserAdd("bob", "hash 1"))


def test_a_token_is_valid_on_every_member_and_after_a_restart() -> None:
    token = make_token(state_with(*USERS), "änn.b")
    other = AuthState()
    other.restore(state_with(*USERS).as_value())
    for given in (token, f"Bearer {token}"):
        assert caller_of(other, given) == Caller("änn.b", other.revision)


@pytest.mark.parametrize(
    "change",
    [
        [UserChangePassword("änn.b", "hash 2")],
        [UserDelete("änn.b")],
        [AuthDisable(), AuthEnable(b"another secret")],
    ],
)
def test_a_token_ends(change: list[Any]) -> None:
    token = make_token(state_with(*USERS), "änn.b")
    with pytest.raises(RequestError, match="invalid auth token"):
        caller_of(state_with(*USERS, *change), token)


def test_a_token_cannot_be_changed_to_another_user() -> None:
    state = state_with(*USERS)
    signature = make_token(state, "änn.b").rpartition(".")[2]
    name = make_token(state, "bob").rpartition(".")[0]
    for token in (f"{name}.{signature}", f"{name}.", "", ".", "x", "é.é", f"{name}.{signature}=="):
        with pytest.raises(RequestError, match="invalid auth token"):
            caller_of(state, token)


def test_a_token_is_ignored_while_authentication_is_off() -> None:
    assert caller_of(state_with(AuthDisable()), "invalid") is None


def test_a_signature_that_is_not_ascii_is_invalid() -> None:
    name = make_token(state_with(), "ann").rpartition(".")[0]
    with pytest.raises(RequestError, match="invalid auth token"):
        caller_of(state_with(), f"{name}.é")
