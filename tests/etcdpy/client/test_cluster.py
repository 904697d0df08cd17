"""The members, the health, the users and the roles of a cluster."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest

from etcdpy.client import (
    Client,
    EtcdError,
    cluster,
)
from etcdpy.client.session import Session
from tests.etcdpy.client.script import REFUSED, Reply, Script, answer
from tests.support import canned


def test_the_cluster(etcd: Client, url: str) -> None:
    (member,) = etcd.members()
    assert etcd.leader() == member
    assert member.client_urls == (url,)
    assert member.id
    assert etcd.health() is True
    assert etcd.version().startswith("3.")


def test_users_and_roles(etcd: Client) -> None:
    etcd.roles.add("reader")
    etcd.roles.grant("reader", "/public/*", read=True)
    etcd.roles.grant("reader", "/own", read=True, write=True)
    role = etcd.roles.revoke("reader", "/own", write=True)
    assert (role.name, set(role.read), role.write) == ("reader", {"/public/*", "/own"}, ())
    assert etcd.roles.get("reader") == role
    etcd.users.add("ann", "secret", roles=["reader"])
    with pytest.raises(EtcdError, match="ann already exists"):
        etcd.users.add("ann", "other")
    with pytest.raises(EtcdError, match="bob"):
        etcd.users.set_password("bob", "secret")
    assert etcd.users.revoke("ann", "reader").roles == ()
    assert etcd.users.grant("ann", "reader").roles == ("reader",)
    assert etcd.users.set_password("ann", "other").name == "ann"
    assert [user.name for user in etcd.users.list()] == ["ann"]
    assert "reader" in [role.name for role in etcd.roles.list()]
    assert etcd.auth.enabled() is False
    with pytest.raises(EtcdError, match="root"):
        etcd.auth.enable()
    etcd.users.remove("ann")
    etcd.roles.remove("reader")
    with pytest.raises(EtcdError, match="ann"):
        etcd.users.get("ann")
    with pytest.raises(EtcdError, match="reader"):
        etcd.roles.get("reader")


def session() -> Session:
    return Session("http://a:2379", None, None, 5.0, learns=False)


@pytest.mark.parametrize("reply", [answer({"health": "false"}), answer({"health": "false"}, 503), REFUSED])
def test_a_cluster_without_a_quorum_is_not_healthy(reply: Reply) -> None:
    assert Script(lambda url: reply).play(cluster.is_healthy(session())) is False


@pytest.mark.parametrize("health", ["true", True])
def test_health_is_a_text_or_a_boolean(health: object) -> None:
    assert Script(lambda url: answer({"health": health})).play(cluster.is_healthy(session())) is True


def test_the_version_is_that_of_the_member() -> None:
    versions = answer({"etcdserver": "3.5.36", "etcdcluster": "3.5.0"})
    assert Script(lambda url: versions).play(cluster.version(session())) == "3.5.36"


def test_a_cluster_may_have_no_roles() -> None:
    assert Script(lambda url: answer({"roles": None})).play(cluster.roles(session())) == []


def test_a_name_is_one_part_of_the_path() -> None:
    script = Script(lambda url: answer({}))
    script.play(cluster.remove(session(), "users", "../roles/a b?"))
    assert script.asked[0].request.target == "/v2/auth/users/..%2Froles%2Fa%20b%3F"
    with pytest.raises(ValueError, match="empty"):
        script.play(cluster.remove(session(), "users", ""))


def test_a_permission_is_for_reading_or_writing() -> None:
    with pytest.raises(ValueError, match="read=True"):
        cluster.permissions("/a", read=False, write=False)


def test_authentication_is_enabled_and_disabled(make_client: Callable[..., Client]) -> None:
    with canned.canned(canned.Reply({"members": []})) as member:
        client = make_client(member.url)
        client.auth.enable()
        client.auth.disable()
        client.close()
    assert [one.line for one in member.received if "auth" in one.line] == [
        "PUT /v2/auth/enable",
        "DELETE /v2/auth/enable",
    ]


def test_a_change_of_a_user_has_the_password_and_all_roles(make_client: Callable[..., Client]) -> None:
    with canned.canned(canned.Reply({"members": [], "users": None, "user": "ann"})) as member:
        client = make_client(member.url)
        client.users.add("ann", "first", roles=iter("ab"))
        client.users.set_password("ann", "second")
        client.users.grant("ann", "c", "d")
        client.users.revoke("ann", "a", "d")
        client.close()
    changes = [one for one in member.received if one.line == "PUT /v2/auth/users/ann"]
    assert [json.loads(one.body) for one in changes] == [
        {"user": "ann", "password": "first", "roles": ["a", "b"]},
        {"user": "ann", "password": "second"},
        {"user": "ann", "grant": ["c", "d"]},
        {"user": "ann", "revoke": ["a", "d"]},
    ]
    assert {one.headers["Content-Type"] for one in changes} == {"application/json"}
