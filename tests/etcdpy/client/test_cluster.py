"""The members, the health, the users and the roles of a cluster."""

from __future__ import annotations

import pytest

from etcdpy.client import (
    Client,
    EtcdError,
)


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
