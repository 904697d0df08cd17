"""Converts users and roles to JSON and back, as etcd does (etcd 3.4: v2auth/auth.go)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from etcdpy.base.golang import json_values
from etcdpy.base.golang.json_values import Json, JsonError, Object, Parsed, as_text
from etcdpy.server.v2.auth.model import AuthError, AuthState, Names, Permissions, Role, User


class UserRequest(NamedTuple):
    user: str
    password: str
    roles: Names
    grant: Names
    revoke: Names

    def __repr__(self) -> str:
        return f"UserRequest({self.user!r})"


# Reading. As in Go, the case of names is ignored, and so are null and all data after the value. Raises `JsonError`.


def read_user(body: bytes) -> UserRequest:
    value = _object(json_values.loads(body, only=False))
    return UserRequest(
        _text(value, "user"),
        _text(value, "password"),
        _names(value, "roles"),
        _names(value, "grant"),
        _names(value, "revoke"),
    )


def read_role(body: bytes) -> Role:
    value = _object(json_values.loads(body, only=False))
    permissions = _permissions(value, "permissions")
    return Role(
        _text(value, "role"),
        permissions or Permissions(),
        _permissions(value, "grant"),
        _permissions(value, "revoke"),
    )


def _object(value: Parsed) -> Object:
    if value is None:
        return Object([])
    if not isinstance(value, Object):
        raise JsonError("an object was expected")
    return value


def _text(value: Object, name: str) -> str:
    text = ""
    for given in value.field(name):
        text = text if given is None else as_text(given)
    return text


def _names(value: Object, name: str) -> Names:
    names: Names = None
    for given in value.field(name):
        if given is None:
            names = None
        elif isinstance(given, list):
            names = tuple(map(as_text, given))
        else:
            raise JsonError("an array was expected")
    return names


def _permissions(value: Object, name: str) -> Permissions | None:
    permissions: Permissions | None = None
    for given in value.field(name):
        if given is None:
            permissions = None
            continue
        permissions = Permissions()
        for kv in _object(given).field("kv"):
            patterns = _object(kv)
            permissions = Permissions(_names(patterns, "read"), _names(patterns, "write"))
    return permissions


# Writing


def role_json(role: Role) -> dict[str, Json]:
    shown: dict[str, Json] = {"role": role.name, "permissions": _permissions_json(role.permissions)}
    if role.grant is not None:
        shown["grant"] = _permissions_json(role.grant)
    if role.revoke is not None:
        shown["revoke"] = _permissions_json(role.revoke)
    return shown


def _permissions_json(permissions: Permissions) -> dict[str, Json]:
    return {"kv": {"read": permissions.read, "write": permissions.write}}


def put_user_json(user: User) -> dict[str, Json]:
    """The answer to a change, with the names of the roles."""
    return {"user": user.name, "roles": user.roles}


def user_json(user: User, roles: Iterable[Role]) -> dict[str, Json]:
    """The answer to a read, with the roles and their permissions."""
    shown: dict[str, Json] = {"user": user.name}
    listed = [role_json(role) for role in roles]
    if listed:
        shown["roles"] = listed
    return shown


def one_user_json(state: AuthState, name: str) -> dict[str, Json]:
    """Raises `AuthError` 404 if the user or one of its roles does not exist."""
    user = state.user(name)
    return user_json(user, [state.role(role) for role in user.roles or ()])


def users_json(state: AuthState, show_hidden: bool) -> dict[str, Json]:
    """Lists all users, without roles that don't exist. As in etcd, hidden names are listed only with `show_hidden`."""
    names = [name for name in state.user_names() if show_hidden or not name.startswith("_")]
    users = [state.user(name) for name in names]
    known = [user_json(user, filter(None, map(state.find_role, user.roles or ()))) for user in users]
    return {"users": known or None}


def roles_json(state: AuthState, show_hidden: bool) -> dict[str, Json]:
    names = [name for name in state.role_names() if show_hidden or not name.startswith("_")]
    return {"roles": [role_json(state.role(name)) for name in names]}


def check_patterns(role: Role) -> None:
    """Raises `AuthError` for an empty pattern. etcd crashes in this case."""
    for permissions in (role.permissions, role.grant, role.revoke):
        if permissions is not None and "" in (*(permissions.read or ()), *(permissions.write or ())):
            raise AuthError(400, f"Role {role.name} has an empty permission pattern.")
