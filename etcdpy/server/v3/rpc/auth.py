"""The service Auth: users, roles and logins (etcd 3.5, v3rpc/auth.go, auth/store.go)."""

from __future__ import annotations

import asyncio
import base64
import binascii
from functools import partial
from typing import Final

from cluster.members.cluster_version import Version
from etcdpy.base.protocol.freshness import RECOVERY
from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.login.applications import why_auth_must_stay
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.login.passwords import MAX_PASSWORD_BYTES, BadPassword, Busy, Passwords
from etcdpy.server.v3.auth.model import ROOT, UNUSABLE_HASH, AuthState
from etcdpy.server.v3.auth.tokens import new_secret
from etcdpy.server.v3.commands import (
    OPEN_END,
    AuthChange,
    AuthDisable,
    AuthEnable,
    PermissionKind,
    RoleAdd,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
    UserAdd,
    UserChangePassword,
    UserDelete,
    UserGrantRole,
    UserReplacePassword,
    UserRevokeRole,
)
from etcdpy.server.v3.errors import (
    AUTH_FAILED,
    AUTH_NOT_ENABLED,
    FAILED_PRECONDITION,
    NO_LEADER,
    ONLY_V2_ROOT,
    PERMISSION_NOT_GIVEN,
    ROLE_NOT_FOUND,
    TOO_MANY_LOGINS,
    TOO_MANY_REQUESTS,
    UNKNOWN,
    USER_NOT_FOUND,
    ErrorKind,
    NotReady,
    RequestError,
)
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.logins import Logins
from etcdpy.server.v3.service import Service

REPLACE_PASSWORD_SINCE: Final = Version(0, 4)

SECRET_POLLS: Final = 100
POLL_SECONDS: Final = 0.02


class Auth:
    def __init__(self, service: Service, access: Access, passwords: Passwords, logins: Logins) -> None:
        self._service = service
        self._access = access
        self._passwords = passwords
        self._logins = logins

    @property
    def _state(self) -> AuthState:
        return self._service.machine.auth

    # Logins

    async def authenticate(self, request: Fields, call: Call) -> Fields:
        """Without a majority, this member's own users decide. A token of an old password is valid on no member that
        knows the new one."""
        name, password = request.get("name", ""), request.get("password", "")
        if self._access.is_restricted() and not call.is_gateway:
            return {"header": self._service.header(), "token": await self._token_of_v2_root(name, password, call)}
        if not self._state.enabled:
            raise RequestError(AUTH_NOT_ENABLED)
        for _ in range(SECRET_POLLS):
            if self._state.secret:  # a restored cluster has none until its leader's first tick
                break
            await asyncio.sleep(POLL_SECONDS)
        try:
            is_right = await self._logins.is_right(name, password.encode(), call.address, call.work.share)
        except Busy:
            raise RequestError(TOO_MANY_LOGINS) from None
        token = None
        if is_right:
            token = await call.work.in_turn(partial(self._issue, name, self._state.users[name].password_hash))
        if not token:
            raise await self._refusal(AUTH_FAILED, call)
        return {"header": self._service.header(), "token": token}

    def _issue(self, name: str, verified_hash: str) -> str | None:
        """One password check releases many logins, so each signs in its turn. The user may have changed by then."""
        user = self._state.users.get(name)
        return self._access.tokens.issue(name) if user and user.password_hash == verified_hash else None

    async def _token_of_v2_root(self, name: str, password: str, call: Call) -> str:
        """gRPC clients can't send HTTP Basic, but they send their token back. So the token is that header."""
        header = b"Basic " + base64.b64encode(f"{name}:{password}".encode())
        if not await self._access.v2_administrator(Credentials(header, None, call.address, call.work.share)):
            raise await self._refusal(ErrorKind(AUTH_FAILED.code, ONLY_V2_ROOT.message), call)
        return header.decode()

    async def _refusal(self, wrong_password: ErrorKind, call: Call) -> RequestError:
        """A member without a majority may not know the newest password, so the client should ask another one."""
        if await self._access.catch_up(RECOVERY, call):
            return RequestError(wrong_password)
        return RequestError(NO_LEADER) if self._access.policy.has_caught_up else NotReady(NO_LEADER)

    async def enable(self, request: Fields, call: Call) -> Fields:
        return await self._change(AuthEnable(new_secret()), call)

    async def disable(self, request: Fields, call: Call) -> Fields:
        if self._state.enabled and (reason := why_auth_must_stay(self._state.roles)):
            raise RequestError(ErrorKind(FAILED_PRECONDITION, f"etcdserver: {reason}"))
        return await self._change(AuthDisable(), call)

    async def status(self, request: Fields, call: Call) -> Fields:
        """Needs no login, but refuses an invalid token."""
        self._access.caller(call)
        return {
            "header": self._service.header(),
            "enabled": self._state.enabled,
            "authRevision": self._state.revision,
        }

    # Users

    async def add_user(self, request: Fields, call: Call) -> Fields:
        has_password = not request.get("options", {}).get("no_password")
        password_hash = await self._hash(request.get("password", "")) if has_password else ""
        return await self._change(UserAdd(request.get("name", ""), password_hash), call)

    async def get_user(self, request: Fields, call: Call) -> Fields:
        """Users may see themselves. As in etcd, a client without a token counts as the user \"\"."""
        name, caller = request.get("name", ""), self._access.caller(call)
        if name != (caller.user if caller else ""):
            self._state.check_administrator(caller)
        if name not in self._state.users:
            raise RequestError(USER_NOT_FOUND)
        return {"header": self._service.header(), "roles": self._state.users[name].roles}

    async def list_users(self, request: Fields, call: Call) -> Fields:
        return {"header": self._service.header(), "users": sorted(self._state.users)}

    async def delete_user(self, request: Fields, call: Call) -> Fields:
        return await self._change(UserDelete(request.get("name", "")), call)

    async def change_password(self, request: Fields, call: Call) -> Fields:
        """Also accepts a bcrypt hash, in base64."""
        password, hashed = request.get("password", ""), request.get("hashedPassword", "")
        try:
            password_hash = await self._hash(password) if password else binascii.a2b_base64(hashed).decode("ascii")
        except ValueError:
            raise RequestError(AUTH_FAILED) from None
        name, password_hash = request.get("name", ""), password_hash or UNUSABLE_HASH
        if Version.parse(self._service.cluster.node.cluster_version) >= REPLACE_PASSWORD_SINCE:
            return await self._change(UserReplacePassword(name, password_hash), call)
        user = self._state.users.get(name)  # older members don't know the rule, so this one applies it
        has_no_password = user is not None and not user.password_hash
        return await self._change(UserChangePassword(name, "" if has_no_password else password_hash), call)

    async def grant_role(self, request: Fields, call: Call) -> Fields:
        return await self._change(UserGrantRole(request.get("user", ""), request.get("role", "")), call)

    async def revoke_role(self, request: Fields, call: Call) -> Fields:
        return await self._change(UserRevokeRole(request.get("name", ""), request.get("role", "")), call)

    # Roles

    async def add_role(self, request: Fields, call: Call) -> Fields:
        return await self._change(RoleAdd(request.get("name", "")), call)

    async def get_role(self, request: Fields, call: Call) -> Fields:
        """Users may see their own roles."""
        name, caller = request.get("role", ""), self._access.caller(call)
        user = self._state.users.get(caller.user) if caller is not None else None
        if user is None or name not in user.roles:
            self._state.check_administrator(caller)
        if name not in self._state.roles:
            raise RequestError(ROLE_NOT_FOUND)
        permissions = [{"permType": one.kind, "key": one.key, "range_end": one.end} for one in self._state.roles[name]]
        if name == ROOT:
            permissions = [{"permType": int(PermissionKind.READWRITE), "range_end": OPEN_END}]
        return {"header": self._service.header(), "perm": permissions}

    async def list_roles(self, request: Fields, call: Call) -> Fields:
        return {"header": self._service.header(), "roles": sorted(self._state.roles)}

    async def delete_role(self, request: Fields, call: Call) -> Fields:
        return await self._change(RoleDelete(request.get("role", "")), call)

    async def grant_permission(self, request: Fields, call: Call) -> Fields:
        permission = request.get("perm")
        if permission is None:
            raise RequestError(PERMISSION_NOT_GIVEN)
        kind, key, end = permission.get("permType", 0), permission.get("key", b""), permission.get("range_end", b"")
        return await self._change(RoleGrantPermission(request.get("name", ""), kind, key, end), call)

    async def revoke_permission(self, request: Fields, call: Call) -> Fields:
        key, end = request.get("key", b""), request.get("range_end", b"")
        return await self._change(RoleRevokePermission(request.get("role", ""), key, end), call)

    async def _change(self, command: AuthChange, call: Call) -> Fields:
        applied = await self._access.write(command, call)
        return {"header": self._service.header(applied.revision)}

    async def _hash(self, password: str) -> str:
        try:
            return await self._passwords.hash(password.encode("utf-8", "surrogateescape"))
        except BadPassword as error:
            is_long = len(password.encode("utf-8", "surrogateescape")) > MAX_PASSWORD_BYTES
            reason = f"password length exceeds {MAX_PASSWORD_BYTES} bytes" if is_long else error
            raise RequestError(ErrorKind(UNKNOWN, f"bcrypt: {reason}")) from None
        except Busy:
            raise RequestError(TOO_MANY_REQUESTS) from None
