"""Tokens: each member accepts those of the others, until something about the user changes."""

from __future__ import annotations

import hmac
import re
import tracemalloc
from base64 import urlsafe_b64encode
from typing import Any

import pytest

from etcdpy.server.v3.auth.model import AuthState
from etcdpy.server.v3.auth.tokens import Tokens, caller_of, make_token
from etcdpy.server.v3.commands import AuthDisable, AuthEnable, Caller, UserAdd, UserChangePassword, UserDelete
from etcdpy.server.v3.errors import INVALID_TOKEN, RequestError
from tests.etcdpy.server.v3.auth.states import state_with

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


class Member:
    """A member of a cluster of version 0.3, whose time the test moves."""

    def __init__(self, ttl: int | None = None, max_age: float | None = None) -> None:
        self.state = state_with(*USERS)
        self.state.replace_secret(0, b"new secret")
        self.seconds = 1_800_000_000.0
        self.tokens = Tokens(self.state, lambda: int(self.seconds * 1e9), ttl, max_age)

    def accepts(self, token: str, after: float = 0) -> bool:
        self.seconds += after
        try:
            return self.tokens.caller_of(token) == Caller("bob", self.state.revision)
        except RequestError as refusal:
            assert refusal.kind == INVALID_TOKEN  # noqa: PT017
            return False


def test_a_token_ends_for_good_when_it_was_not_used_for_its_ttl() -> None:
    member = Member(ttl=10)
    used, unused = member.tokens.issue("bob"), make_token(member.state, "bob", int(member.seconds * 1e9) - 1)
    assert all(member.accepts(used, after=9) for _ in range(10))
    assert not member.accepts(unused)
    assert not any(member.accepts(used, after) for after in (11, 0, 1, 100))
    assert member.accepts(member.tokens.issue("bob"))


def test_logins_for_single_calls_take_no_lasting_memory_under_a_long_ttl() -> None:
    member = Member(ttl=315_360_000)
    first = member.tokens.issue("bob")
    assert member.accepts(first)
    tracemalloc.start()
    try:
        assert all(member.accepts(member.tokens.issue("bob"), after=1) for _ in range(2000))
        kept, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kept < 100_000
    assert member.accepts(first)


def test_a_use_counts_for_the_whole_ttl_while_other_tokens_come_and_go() -> None:
    member = Member(ttl=300)
    token = member.tokens.issue("bob")
    for pause, is_valid in ((290, True), (290, True), (290, True), (310, False)):
        assert all(member.accepts(member.tokens.issue("bob"), after=10) for _ in range(pause // 10))
        assert member.accepts(token) == is_valid


def test_a_member_that_has_seen_no_use_of_a_token_counts_from_the_login() -> None:
    token = Member(ttl=10).tokens.issue("bob")
    assert [Member(ttl=10).accepts(token, after) for after in (-1, 9, 11)] == [True, True, False]


def test_a_token_ends_at_its_maximum_age_although_it_is_used() -> None:
    member = Member(max_age=10.5)
    token = member.tokens.issue("bob")
    assert [member.accepts(token, after=5) for _ in range(3)] == [True, True, False]


def test_without_limits_a_token_lasts() -> None:
    member = Member()
    assert member.accepts(member.tokens.issue("bob"), after=10**8)


def test_a_change_of_other_users_neither_ends_nor_renews_a_token() -> None:
    member = Member(ttl=10)
    token = member.tokens.issue("bob")
    for name, seconds, is_valid in (("a", 9, True), ("b", 9, True), ("c", 11, False)):
        member.state.change(UserAdd(name, "hash"))
        assert member.accepts(token, seconds) == is_valid


def test_the_time_in_a_token_cannot_be_changed() -> None:
    member = Member()
    name, issued, signature = member.tokens.issue("bob").split(".")
    for time in (f".{int(issued) + 1}", "", ".0", f".0{issued}", "." + "9" * 5000):
        assert not member.accepts(f"{name}{time}.{signature}")


@pytest.mark.parametrize("change", [UserChangePassword("bob", "hash 2"), UserDelete("bob"), None])
def test_a_token_that_a_member_remembers_ends_too(change: Any) -> None:
    member = Member()
    token = member.tokens.issue("bob")
    assert member.accepts(token)
    member.state.change(change) if change else member.state.replace_secret(1, b"third secret")
    assert not member.accepts(token)


def test_a_state_without_a_secret_signs_and_accepts_nothing() -> None:
    live = state_with(*USERS)
    restored = live.without_secret()
    computed = urlsafe_b64encode(hmac.digest(b"", b"bob\0hash 1", "sha256")).decode().rstrip("=")
    for token in (make_token(live, "bob"), f"Ym9i.{computed}"):
        with pytest.raises(RequestError, match="invalid auth token"):
            caller_of(restored, token)
    with pytest.raises(RequestError, match="no leader"):
        make_token(restored, "bob")


def test_until_the_old_secret_is_replaced_tokens_are_those_of_version_0_2() -> None:
    tokens = Tokens(state_with(*USERS), lambda: 10**18, ttl_seconds=1)
    computed = urlsafe_b64encode(hmac.digest(b"secret", b"bob\0hash 1", "sha256")).decode().rstrip("=")
    assert tokens.issue("bob") == f"Ym9i.{computed}"
    assert tokens.caller_of(f"Ym9i.{computed}")


@pytest.mark.parametrize("name", ["kube", "admin", "joe", "änn?"])
def test_a_token_is_a_valid_subprotocol_of_a_websocket(name: str) -> None:
    state = state_with(UserAdd(name, "hash"))
    state.replace_secret(0, b"new secret")
    tokens = Tokens(state, lambda: 1)
    token = tokens.issue(name)
    assert re.fullmatch(r"[A-Za-z0-9._-]+", token)
    assert tokens.caller_of(token) == Caller(name, state.revision)
