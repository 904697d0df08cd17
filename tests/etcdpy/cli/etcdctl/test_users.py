"""What the commands for users and roles do. `test_etcdctl.py` compares their output with that of etcdctl."""

from __future__ import annotations

import json

import pytest

from etcdpy.client import Client
from tests.support.canned import Reply, canned
from tests.support.etcdctl import Outcome, etcdctl


def succeed(*lines: str) -> None:
    for line in lines:
        assert (done := etcdctl(line)).code == 0, done.errors


@pytest.mark.parametrize(
    ("flag", "read", "write"), [("read", "\t/a\n", ""), ("write", "", "\t/a\n"), ("readwrite", "\t/a\n", "\t/a\n")]
)
def test_a_role_gets_and_loses_only_the_given_access(etcd: Client, flag: str, read: str, write: str) -> None:
    succeed(f"role add {flag}", f"role grant {flag} --path /a --{flag}")
    assert etcdctl(f"role get {flag}").output == f"Role: {flag}\nKV Read:\n{read}KV Write:\n{write}"
    succeed(f"role revoke {flag} --path /a --{flag}")
    assert "/a" not in etcdctl(f"role get {flag}").output


def test_two_kinds_of_access_are_refused(etcd: Client) -> None:
    assert "exactly one of" in etcdctl("role grant any --path /a --read --write").errors


def test_a_user_gets_and_loses_roles(etcd: Client) -> None:
    succeed("user add bob:x", "role add a", "role add b", "user grant bob --roles a --roles b")
    succeed("user revoke bob --roles a")
    assert etcdctl("user get bob").output.split() == ["User:", "bob", "Roles:", "b"]


def test_a_new_password_replaces_the_old_one(etcd: Client) -> None:
    succeed("user add root:a:b", "auth enable")
    assert etcdctl("-u root:a:b user passwd root", input=b"new\n") == Outcome(0, "New password: \nPassword updated\n")
    assert etcdctl("-u root:a:b auth disable").code == 1
    succeed("-u root:new auth disable")


def test_a_new_password_creates_no_user(etcd: Client) -> None:
    assert etcdctl("user passwd nobody", input=b"new\n").code == 1
    assert "nobody" not in etcdctl("user list").output


def test_a_new_user_gets_the_password_from_the_input() -> None:
    with canned(Reply({})) as member:
        assert etcdctl(f"--no-sync --endpoints {member.url} user add ann", input=b" a b \n").code == 0
    assert json.loads(member.received[0].body) == {"user": "ann", "password": " a b "}


def test_a_name_can_have_characters_that_are_special_in_urls(etcd: Client) -> None:
    succeed("user add a?b#c:x")
    assert "a?b#c\n" in etcdctl("user list").output


@pytest.mark.parametrize(("verb", "done"), [("grant", "granted"), ("revoke", "revoked")])
def test_a_role_that_stays_as_it_was_is_reported_as_in_etcdctl(verb: str, done: str) -> None:
    with canned(Reply({"role": "a"})) as member:
        output = etcdctl(f"--no-sync --endpoints {member.url} role {verb} a --path /a --read").output
    assert output == f"Role unchanged; already {done}Role a updated\n"
