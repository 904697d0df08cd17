"""The replicated users, roles and permissions (etcd 3.5, auth/store.go).

Each change raises the revision. A command of a user names the revision at which the user was identified. If there was a
change in the meantime, the command is refused, and the client sends it again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from etcdpy.server.v3.auth.permissions import Permissions, Ranges
from etcdpy.server.v3.commands import OPEN_END, AuthChange, Caller, Op, PermissionKind
from etcdpy.server.v3.errors import (
    DENIED,
    EMPTY_ROLE,
    EMPTY_USER,
    INVALID_AUTH_MANAGEMENT,
    NO_ROOT_ROLE,
    NO_ROOT_USER,
    OLD_AUTH_REVISION,
    PERMISSION_NOT_GRANTED,
    ROLE_EXISTS,
    ROLE_NOT_FOUND,
    ROLE_NOT_GRANTED,
    USER_EXISTS,
    USER_NOT_FOUND,
    RequestError,
)

ROOT: Final = "root"
"""The name of a user and of a role. The role may do everything."""

UNUSABLE_HASH: Final = "!"
"""Stands for an empty hash, which no password matches. Its user can get a new password."""

_READ: Final = int(PermissionKind.READ)
_READING: Final = frozenset((PermissionKind.READ, PermissionKind.READWRITE))
_WRITING: Final = frozenset((PermissionKind.WRITE, PermissionKind.READWRITE))


class User(NamedTuple):
    """`roles` are sorted. Without a `password_hash`, the user has etcd's option `no_password`, and never gets one."""

    password_hash: str
    roles: tuple[str, ...] = ()


class Permission(NamedTuple):
    key: bytes
    end: bytes
    kind: int


class AuthState:
    """`secret` signs tokens. It is empty in a backup, and then no token is valid. `secret_number` counts the secrets
    since authentication was enabled. It is 0 for a secret of version 0.2, whose backups contain it."""

    def __init__(self) -> None:
        self.enabled = False
        self.revision = 1
        self.secret = b""
        self.secret_number = 0
        self.users: dict[str, User] = {}
        self.roles: dict[str, tuple[Permission, ...]] = {}
        self._permissions: dict[str, Permissions] = {}
        self._password_revisions: dict[str, int] = {}
        self._first_known_revision = 1

    def change(self, command: AuthChange) -> None:
        """Raises RequestError, and then nothing has changed."""
        *fields, _ = command
        changes: dict[int, Callable[..., None]] = {  # as an attribute, it would be a reference cycle
            Op.AUTH_ENABLE: self._enable,
            Op.AUTH_DISABLE: self._disable,
            Op.USER_ADD: self._add_user,
            Op.USER_DELETE: self._delete_user,
            Op.USER_CHANGE_PASSWORD: self._change_password,
            Op.USER_REPLACE_PASSWORD: self._replace_password,
            Op.USER_GRANT_ROLE: self._grant_role,
            Op.USER_REVOKE_ROLE: self._revoke_role,
            Op.ROLE_ADD: self._add_role,
            Op.ROLE_DELETE: self._delete_role,
            Op.ROLE_GRANT_PERMISSION: self._grant_permission,
            Op.ROLE_REVOKE_PERMISSION: self._revoke_permission,
        }
        changes[command.op](*fields)
        self._permissions.clear()

    # The secret

    def enable(self, secret: bytes) -> None:
        """Executes an `AuthEnable` in a cluster whose backups omit the secret. Raises RequestError."""
        if not self.enabled:
            self._enable(secret)
            self.secret_number = 1

    @property
    def needs_secret(self) -> bool:
        """Whether the secret is missing, or may be in a backup."""
        return self.enabled and not (self.secret and self.secret_number)

    def replace_secret(self, replaces: int, secret: bytes) -> None:
        """Executes a `NewSecret`."""
        if self.enabled and replaces == self.secret_number:
            if not replaces:  # refuses the commands of members that are behind, and still accept the old tokens
                self.revision += 1
            self.secret, self.secret_number = secret, replaces + 1

    def without_secret(self) -> AuthState:
        """A copy for a backup. Version 0.2 refuses it if authentication is on: it would sign with the empty secret."""
        copy = AuthState()
        copy.restore(self.as_value())
        copy.secret, copy.secret_number = b"", max(self.secret_number, 1) if self.enabled else 0
        return copy

    # Checks

    def check(self, caller: Caller | None, key: bytes, end: bytes, kind: int) -> None:
        """Raises RequestError unless the caller may read or write all these keys."""
        if not self.enabled:
            return
        if caller is None:
            raise RequestError(EMPTY_USER)
        if caller.auth_revision < self.revision:
            raise RequestError(OLD_AUTH_REVISION)
        if not self.is_administrator(caller.user) and not self._ranges(caller.user, kind).contain(key, end):
            raise RequestError(DENIED)

    def check_keys(self, caller: Caller | None, first_key_from: Callable[[bytes], bytes | None], kind: int) -> None:
        """Like `check` for each key of a sorted collection, but it looks only at the first key in each permitted
        range."""
        key = first_key_from(b"")
        while key is not None:
            self.check(caller, key, b"", kind)
            if caller is None or not self.enabled or self.is_administrator(caller.user):
                return
            end = self._ranges(caller.user, kind).end_after(key)
            key = None if end is None else first_key_from(end)

    def may_write_any_key(self, name: str) -> bool:
        user = self.users.get(name)
        roles = user.roles if user else ()
        return ROOT in roles or any(one.kind in _WRITING for role in roles for one in self.roles.get(role, ()))

    def check_administrator(self, caller: Caller | None) -> None:
        if not self.enabled:
            return
        if caller is None:
            raise RequestError(EMPTY_USER)
        if caller.user not in self.users:
            raise RequestError(USER_NOT_FOUND)
        if not self.is_administrator(caller.user):
            raise RequestError(DENIED)

    def is_administrator(self, name: str) -> bool:
        user = self.users.get(name)
        return user is not None and ROOT in user.roles

    def oldest_login(self, name: str) -> int:
        """A token from before this revision may be for another password, or for an earlier user with this name. It is
        not replicated state: a member that has loaded a snapshot takes the snapshot's revision for all users."""
        if name not in self.users:
            return self.revision
        return max(self._password_revisions.get(name, 0), self._first_known_revision)

    def _ranges(self, name: str, kind: int) -> Ranges:
        permissions = self._permissions.get(name)
        if permissions is None:
            user = self.users.get(name)
            roles = user.roles if user else ()
            granted = [one for role in roles for one in self.roles.get(role, ())]
            read = [(one.key, one.end) for one in granted if one.kind in _READING]
            write = [(one.key, one.end) for one in granted if one.kind in _WRITING]
            permissions = Permissions(Ranges(read), Ranges(write))
            if user is not None:  # the name in any valid certificate gets here, and these names have no bound
                self._permissions[name] = permissions
        return permissions.read if kind == _READ else permissions.write

    # Snapshots

    def as_value(self) -> Any:
        users = [(name, user.password_hash, user.roles) for name, user in sorted(self.users.items())]
        roles = sorted(self.roles.items())
        value = self.enabled, self.revision, self.secret, users, roles
        return (*value, self.secret_number) if self.secret_number else value  # version 0.2 reads only five fields

    def restore(self, value: Any) -> None:
        self.enabled, self.revision, self.secret, users, roles = value[:5]
        self.secret_number = value[5] if len(value) > 5 else 0
        self._password_revisions, self._first_known_revision = {}, self.revision
        self.users = {name: User(password_hash, tuple(granted)) for name, password_hash, granted in users}
        self.roles = {name: tuple(Permission(*row) for row in rows) for name, rows in roles}
        self._permissions.clear()

    # Changes

    def _enable(self, secret: bytes) -> None:
        if self.enabled:
            return
        if ROOT not in self.users:
            raise RequestError(NO_ROOT_USER)
        if not self.is_administrator(ROOT):
            raise RequestError(NO_ROOT_ROLE)
        self.enabled, self.secret = True, secret

    def _disable(self) -> None:
        if self.enabled:
            self.enabled, self.secret_number = False, 0
            self.revision += 1
            self._first_known_revision = self.revision

    def _add_user(self, name: str, password_hash: str) -> None:
        if not name:
            raise RequestError(EMPTY_USER)
        if name in self.users:
            raise RequestError(USER_EXISTS)
        self._set_user(name, User(password_hash))
        self._password_revisions[name] = self.revision

    def _delete_user(self, name: str) -> None:
        if self.enabled and name == ROOT:
            raise RequestError(INVALID_AUTH_MANAGEMENT)
        self._user(name)
        del self.users[name]
        self._password_revisions.pop(name, None)
        self.revision += 1

    def _change_password(self, name: str, password_hash: str) -> None:
        self._set_user(name, self._user(name)._replace(password_hash=password_hash))
        self._password_revisions[name] = self.revision

    def _replace_password(self, name: str, password_hash: str) -> None:
        self._change_password(name, self._user(name).password_hash and password_hash)

    def _grant_role(self, name: str, role: str) -> None:
        user = self._user(name)
        if role != ROOT:
            self._role(role)
        if role not in user.roles:
            self._set_user(name, user._replace(roles=tuple(sorted((*user.roles, role)))))

    def _revoke_role(self, name: str, role: str) -> None:
        if self.enabled and name == role == ROOT:
            raise RequestError(INVALID_AUTH_MANAGEMENT)
        user = self._user(name)
        if role not in user.roles:
            raise RequestError(ROLE_NOT_GRANTED)
        self._set_user(name, user._replace(roles=tuple(one for one in user.roles if one != role)))

    def _add_role(self, name: str) -> None:
        if not name:
            raise RequestError(EMPTY_ROLE)
        if name in self.roles:
            raise RequestError(ROLE_EXISTS)
        self._set_role(name, [])

    def _delete_role(self, name: str) -> None:
        if self.enabled and name == ROOT:
            raise RequestError(INVALID_AUTH_MANAGEMENT)
        self._role(name)
        del self.roles[name]
        for user_name, user in self.users.items():
            if name in user.roles:
                self.users[user_name] = user._replace(roles=tuple(one for one in user.roles if one != name))
        self.revision += 1

    def _grant_permission(self, name: str, kind: int, key: bytes, end: bytes) -> None:
        if not key or (end not in (b"", OPEN_END) and key >= end):
            raise RequestError(INVALID_AUTH_MANAGEMENT)
        permissions = list(self._role(name))
        place = next((place for place, one in enumerate(permissions) if one.key >= key), len(permissions))
        if place < len(permissions) and permissions[place][:2] == (key, end):
            permissions[place] = Permission(key, end, kind)
        else:  # as in etcd, the list is sorted by the key alone
            permissions = sorted([*permissions, Permission(key, end, kind)], key=lambda one: one.key)
        self._set_role(name, permissions)

    def _revoke_permission(self, name: str, key: bytes, end: bytes) -> None:
        permissions = self._role(name)
        left = [one for one in permissions if (one.key, one.end) != (key, end)]
        if len(left) == len(permissions):
            raise RequestError(PERMISSION_NOT_GRANTED)
        self._set_role(name, left)

    def _user(self, name: str) -> User:
        if name not in self.users:
            raise RequestError(USER_NOT_FOUND)
        return self.users[name]

    def _role(self, name: str) -> tuple[Permission, ...]:
        if name not in self.roles:
            raise RequestError(ROLE_NOT_FOUND)
        return self.roles[name]

    def _set_user(self, name: str, user: User) -> None:
        self.users[name] = user
        self.revision += 1

    def _set_role(self, name: str, permissions: Sequence[Permission]) -> None:
        self.roles[name] = tuple(permissions)
        self.revision += 1
