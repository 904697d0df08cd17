"""Requests about the cluster itself: members, health, version, users and roles."""

from __future__ import annotations

import json
from typing import Any, Final
from urllib.parse import quote

from etcdpy.client import membership
from etcdpy.client.errors import EtcdError
from etcdpy.client.flow import Flow
from etcdpy.client.http import JSON, Request
from etcdpy.client.session import Session
from etcdpy.client.values import Member, Role, User, read_member, read_role, read_user

NO_PERMISSIONS: Final[dict[str, Any]] = {"kv": {"read": [], "write": []}}


def members(session: Session) -> Flow[list[Member]]:
    return [read_member(member) for member in (yield from membership.listing(session)).members]


def leader(session: Session) -> Flow[Member]:
    """Raises Unavailable if there is none."""
    return read_member((yield from membership.leader(session)))


def is_healthy(session: Session) -> Flow[bool]:
    """Whether a quorum read succeeds on any member."""
    try:
        body = yield from session.ask_json(Request("GET", "/health"))
    except EtcdError:
        return False
    return isinstance(body, dict) and body.get("health") in ("true", True)


def version(session: Session) -> Flow[str]:
    return str((yield from session.ask_json(Request("GET", "/version")))["etcdserver"])


def users(session: Session) -> Flow[list[User]]:
    body = yield from session.ask_json(Request("GET", "/v2/auth/users"))
    return [read_user(user) for user in body["users"] or ()]


def user(session: Session, name: str) -> Flow[User]:
    return read_user((yield from session.ask_json(Request("GET", _path("users", name)))))


def add_user(session: Session, name: str, password: str, roles: list[str]) -> Flow[User]:
    """Raises an exception for an existing user, because the server might only change its password."""
    if any(one.name == name for one in (yield from users(session))):
        raise EtcdError(f"User {name} already exists.")
    return (yield from change_user(session, name, password=password, roles=roles))


def set_password(session: Session, name: str, password: str) -> Flow[User]:
    """Raises an exception for an unknown user, because the server would create it."""
    yield from user(session, name)
    return (yield from change_user(session, name, password=password))


def change_user(session: Session, name: str, **changes: Any) -> Flow[User]:
    return read_user((yield from _put(session, _path("users", name), {"user": name, **changes})))


def roles(session: Session) -> Flow[list[Role]]:
    body = yield from session.ask_json(Request("GET", "/v2/auth/roles"))
    return [read_role(role) for role in body["roles"] or ()]


def role(session: Session, name: str) -> Flow[Role]:
    return read_role((yield from session.ask_json(Request("GET", _path("roles", name)))))


def change_role(session: Session, name: str, **changes: Any) -> Flow[Role]:
    return read_role((yield from _put(session, _path("roles", name), {"role": name, **changes})))


def permissions(pattern: str, *, read: bool, write: bool) -> dict[str, Any]:
    """Raises ValueError if both `read` and `write` are false."""
    if not (read or write):
        raise ValueError("a permission needs read=True, write=True or both")
    return {"kv": {"read": [pattern] if read else [], "write": [pattern] if write else []}}


def remove(session: Session, kind: str, name: str) -> Flow[None]:
    """`kind` is `users` or `roles`."""
    yield from session.ask_json(Request("DELETE", _path(kind, name)))


def auth_is_enabled(session: Session) -> Flow[bool]:
    return bool((yield from session.ask_json(Request("GET", "/v2/auth/enable")))["enabled"])


def enable_auth(session: Session, *, enable: bool) -> Flow[None]:
    yield from session.ask_json(Request("PUT" if enable else "DELETE", "/v2/auth/enable"))


def _path(kind: str, name: str) -> str:
    if not name:
        raise ValueError(f"the name of one of the {kind} is empty")
    return f"/v2/auth/{kind}/{quote(name, safe='')}"


def _put(session: Session, path: str, body: dict[str, Any]) -> Flow[Any]:
    return (yield from session.ask_json(Request("PUT", path, json.dumps(body), JSON)))
