"""Users and roles for tests. Authentication is on, and `ann` may read the key `a`."""

from __future__ import annotations

from typing import Any

from etcdpy.server.v3.auth.model import AuthState
from etcdpy.server.v3.commands import AuthEnable, PermissionKind, RoleAdd, RoleGrantPermission, UserAdd, UserGrantRole

SET_UP = (
    UserAdd("root", "hash"),
    UserGrantRole("root", "root"),
    RoleAdd("app"),
    RoleGrantPermission("app", PermissionKind.READ, b"a", b""),
    UserAdd("ann", "hash"),
    UserGrantRole("ann", "app"),
    AuthEnable(b"secret"),
)


def state_with(*commands: Any) -> AuthState:
    state = AuthState()
    for command in (*SET_UP, *commands):
        state.change(command)
    return state
