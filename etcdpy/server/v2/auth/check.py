"""Checks whether a user may access a key. This happens before a command enters the log, and again when it is applied.

Pure functions. As in etcd, the key may have a trailing slash, which matters: `/a/*` includes `/a/`, but not `/a` (etcd
3.4: v2http/client_auth.go, v2auth/auth.go).
"""

from __future__ import annotations

from typing import Final

from etcdpy.server.v2.auth.model import GUEST, ROOT, AuthState, Names, Permissions, Role
from etcdpy.server.v2.commands import Access

MAX_REMEMBERED: Final = 10_000


def may_access(state: AuthState, access: Access) -> bool:
    """Whether the request is allowed. Without authentication, everything is. As in etcd, a recursive request of a guest
    needs only the permission for the key itself."""
    if not state.enabled:
        return True
    decisions = state.decisions
    decision = decisions.get(access)
    if decision is None:
        if len(decisions) >= MAX_REMEMBERED:
            decisions.clear()
        decision = decisions[access] = _decide(state, access)
    return decision


def _decide(state: AuthState, access: Access) -> bool:
    user, key, recursive, write = access
    if not user:
        guest = state.roles.get(GUEST)
        return guest is not None and _covers(guest, key, False, write)
    return any(_covers(role, key, recursive, write) for role in _roles(state, user))


def may_administrate(state: AuthState, user: str) -> bool:
    """Whether the user may change users, roles and members."""
    return not state.enabled or any(role.name == ROOT for role in _roles(state, user))


def permissions_of(state: AuthState, user: str) -> Permissions:
    """The patterns of all keys that the user may read and write."""
    roles = _roles(state, user) if user else [role for role in state.roles.values() if role.name == GUEST]
    return Permissions(
        tuple(sorted({pattern for role in roles for pattern in role.permissions.read or ()})),
        tuple(sorted({pattern for role in roles for pattern in role.permissions.write or ()})),
    )


def _roles(state: AuthState, name: str) -> list[Role]:
    """The user's existing roles. The user `root` always has the role `root`."""
    user = state.users.get(name)
    if user is None:
        return []
    names = (*(user.roles or ()), ROOT) if name == ROOT else user.roles or ()
    return [role for role in map(state.find_role, names) if role is not None]


def _covers(role: Role, key: str, recursive: bool, write: bool) -> bool:
    if role.name == ROOT:
        return True
    patterns: Names = role.permissions.write if write else role.permissions.read
    return any(_matches(pattern, key, recursive) for pattern in patterns or ())


def _matches(pattern: str, key: str, recursive: bool) -> bool:
    if pattern.endswith("*"):
        return key.startswith(pattern[:-1])
    return not recursive and key == pattern
