"""The commands for users, roles and authentication."""

from __future__ import annotations

import contextlib
import json
from typing import Any
from urllib.parse import quote

from etcdpy.cli.etcdctl.command import Command, Failure, Flag, Options, canonical
from etcdpy.cli.etcdctl.connection import Connection, ask_password
from etcdpy.client.errors import EtcdError
from etcdpy.client.http import JSON, Request

ROLES = Flag(("roles",), list, "List of roles to grant or revoke")


def _name(options: Options, what: str) -> str:
    if len(options.arguments) != 1:
        raise Failure(1, f"Please provide a {what}")
    return options.arguments[0]


def _path(kind: str, name: str) -> str:
    return f"/v2/auth/{kind}/{quote(name, safe='')}"


def _put(etcd: Connection, kind: str, name: str, **fields: Any) -> dict[str, Any]:
    body = json.dumps({kind.removesuffix("s"): name, **fields})
    changed: dict[str, Any] = etcd.ask(Request("PUT", _path(kind, name), body, JSON)).json()
    return changed


def _get(etcd: Connection, kind: str, name: str) -> dict[str, Any]:
    found: dict[str, Any] = etcd.ask(Request("GET", _path(kind, name))).json()
    return found


def _list(etcd: Connection, options: Options, kind: str) -> None:
    if options.arguments:
        raise Failure(1, "No arguments accepted")
    for one in etcd.ask(Request("GET", f"/v2/auth/{kind}")).json()[kind] or ():
        print(one[kind.removesuffix("s")])


def _remove(etcd: Connection, kind: str, name: str) -> None:
    etcd.ask(Request("DELETE", _path(kind, name)))
    print(f"{kind.removesuffix('s').capitalize()} {name} removed")


def list_users(etcd: Connection, options: Options) -> None:
    _list(etcd, options, "users")


def add_user(etcd: Connection, options: Options) -> None:
    name, colon, password = _name(options, "username").partition(":")
    _put(etcd, "users", name, password=password if colon else ask_password("New password: "))
    print(f"User {name} created")


def get_user(etcd: Connection, options: Options) -> None:
    user = _get(etcd, "users", _name(options, "username"))
    roles = [role["role"] for role in user.get("roles") or ()]
    print(f"User: {user['user']}")
    print(f"Roles: {' ' * len(roles)}{' '.join(roles)}")  # etcdctl counts each role twice, once without its name


def remove_user(etcd: Connection, options: Options) -> None:
    _remove(etcd, "users", _name(options, "username"))


def change_password(etcd: Connection, options: Options) -> None:
    name = _name(options, "username")
    _get(etcd, "users", name)
    _put(etcd, "users", name, password=ask_password("New password: "))
    print("Password updated")


def grant_roles(etcd: Connection, options: Options) -> None:
    _change_roles(etcd, options, "grant")


def revoke_roles(etcd: Connection, options: Options) -> None:
    _change_roles(etcd, options, "revoke")


def _change_roles(etcd: Connection, options: Options, change: str) -> None:
    if not options["roles"]:
        raise Failure(1, "No roles specified; please use `--roles`")
    name = _name(options, "username")
    _get(etcd, "users", name)
    _put(etcd, "users", name, **{change: options["roles"]})
    print(f"User {name} updated")


def list_roles(etcd: Connection, options: Options) -> None:
    _list(etcd, options, "roles")


def add_role(etcd: Connection, options: Options) -> None:
    name = _name(options, "role name")
    with contextlib.suppress(EtcdError):
        _get(etcd, "roles", name)
        raise Failure(1, f"Role {name} already exists")
    _put(etcd, "roles", name, permissions={"kv": {"read": None, "write": None}})
    print(f"Role {name} created")


def get_role(etcd: Connection, options: Options) -> None:
    role = _get(etcd, "roles", _name(options, "role name"))
    print(f"Role: {role['role']}")
    for title, kind in (("KV Read:", "read"), ("KV Write:", "write")):
        print(title)
        for pattern in role["permissions"]["kv"][kind] or ():
            print(f"\t{pattern}")


def remove_role(etcd: Connection, options: Options) -> None:
    _remove(etcd, "roles", _name(options, "role name"))


def grant_path(etcd: Connection, options: Options) -> None:
    _change_path(etcd, options, "grant")


def revoke_path(etcd: Connection, options: Options) -> None:
    _change_path(etcd, options, "revoke")


def _change_path(etcd: Connection, options: Options, change: str) -> None:
    path = options["path"]
    if not path:
        raise Failure(1, "No path specified; please use `--path`")
    if (clean := canonical(path)) != path:
        raise Failure(1, f"Not canonical path; please use `--path={clean}`")
    if [options["read"], options["write"], options["readwrite"]].count(True) != 1:
        raise Failure(1, "Please specify exactly one of --read, --write or --readwrite")
    name = _name(options, "role name")
    before = _get(etcd, "roles", name)
    patterns = {
        "read": [path] if not options["write"] else None,
        "write": [path] if not options["read"] else None,
    }
    if _put(etcd, "roles", name, **{change: {"kv": patterns}}) == before:
        print(f"Role unchanged; already {change.removesuffix('e')}ed", end="")
    print(f"Role {name} updated")


def enable(etcd: Connection, options: Options) -> None:
    _switch(etcd, options, "PUT", "Enabled")


def disable(etcd: Connection, options: Options) -> None:
    _switch(etcd, options, "DELETE", "Disabled")


def _switch(etcd: Connection, options: Options, method: str, state: str) -> None:
    if options.arguments:
        raise Failure(1, "No arguments accepted")
    etcd.ask(Request(method, "/v2/auth/enable"))
    print(f"Authentication {state}")


USER = {
    "add": Command(add_user, "add a new user for the etcd cluster", "<user>"),
    "get": Command(get_user, "get details for a user", "<user>", formats=("simple",)),
    "list": Command(list_users, "list all current users", formats=("simple",)),
    "remove": Command(remove_user, "remove a user for the etcd cluster", "<user>"),
    "grant": Command(grant_roles, "grant roles to an etcd user", "<user>", (ROLES,)),
    "revoke": Command(revoke_roles, "revoke roles for an etcd user", "<user>", (ROLES,)),
    "passwd": Command(change_password, "change password for a user", "<user>"),
}


def _access(verb: str) -> tuple[Flag, ...]:
    return (
        Flag(("path",), str, f"Path {verb} for the role to access"),
        Flag(("read",), bool, "Read-only access"),
        Flag(("write",), bool, "Write-only access"),
        Flag(("readwrite", "rw"), bool, "Read-write access"),
    )


ROLE = {
    "add": Command(add_role, "add a new role for the etcd cluster", "<role>"),
    "get": Command(get_role, "get details for a role", "<role>", formats=("simple",)),
    "list": Command(list_roles, "list all roles", formats=("simple",)),
    "remove": Command(remove_role, "remove a role from the etcd cluster", "<role>"),
    "grant": Command(grant_path, "grant path matches to an etcd role", "<role>", _access("granted")),
    "revoke": Command(revoke_path, "revoke path matches for an etcd role", "<role>", _access("revoked")),
}
AUTH = {
    "enable": Command(enable, "enable auth access controls"),
    "disable": Command(disable, "disable auth access controls"),
}
