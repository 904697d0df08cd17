"""Finds out who makes a call, from this member's present state.

Users, roles and data are in one log. So a service that asks here in the same step in which it reads decides on state
that is exactly as new as the data. A write carries its caller into the log, and is checked again when it is applied.

If the v2 API has users and this one has none, only v2's root may use this one. So an upgrade gives nobody new access.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from etcdpy.login.credentials import Credentials
from etcdpy.v3.commands import Caller
from etcdpy.v3.errors import EMPTY_USER, UNAUTHENTICATED, UNKNOWN, ErrorKind, RequestError
from etcdpy.v3.rpc.call import Call
from etcdpy.v3.rpc.methods import Who
from etcdpy.v3.service import Service

V2Administrator: TypeAlias = Callable[[Credentials], Awaitable[str | None]]
"""Returns the name of a v2 user with the role root, or None."""

ONLY_V2_ROOT: Final = ErrorKind(
    UNAUTHENTICATED,
    "etcdserver: the v2 API has authentication: log in as its user root, with HTTP Basic or --user,"
    " or enable authentication in v3",
)


class Access:
    def __init__(self, service: Service, v2_has_users: Callable[[], bool], v2_administrator: V2Administrator) -> None:
        self._service = service
        self._auth = service.machine.auth
        self._v2_has_users = v2_has_users
        self.v2_administrator = v2_administrator

    @property
    def is_restricted(self) -> bool:
        """Whether only v2's root is admitted."""
        return not self._auth.enabled and self._v2_has_users()

    async def verified(self, call: Call) -> Call:
        """The call, with `v2_user` if that matters and it is v2's root. Use the result before the next `await`."""
        if not self.is_restricted and not call.v2_user:
            return call
        user = await self.v2_administrator(credentials_of(call))
        return Call(call.token, call.common_name, call.address, call.requires_leader, call.is_gateway, user or "")

    def caller(self, call: Call) -> Caller | None:
        """None while authentication is off, and for a client that has not logged in. Raises RequestError."""
        if not self._auth.enabled:
            if not call.v2_user and self._v2_has_users():
                raise RequestError(ONLY_V2_ROOT)
            return None
        if call.token is None and call.common_name and not call.is_gateway:
            return Caller(call.common_name, self._auth.revision)
        return self._service.identify(call.token)

    def name_of(self, call: Call) -> str:
        """The user's name, or "" for a client without a valid login."""
        try:
            caller = self.caller(call)
        except RequestError:
            return ""
        return call.v2_user if caller is None else caller.user

    def authorize(self, who: Who, call: Call) -> None:
        """Raises RequestError."""
        if who is Who.MAINTAINERS and self._auth.enabled:
            try:
                self.authorize(Who.ROOT, call)
            except RequestError as refusal:
                raise RequestError(ErrorKind(UNKNOWN, str(refusal).replace("etcdserver:", "auth:"))) from None
        elif who is Who.ANYONE or (who is Who.PERMITTED and self._auth.enabled):
            return
        caller = self.caller(call)
        if who is Who.ROOT:
            self._auth.check_administrator(caller)
        elif caller is None and self._auth.enabled:
            raise RequestError(EMPTY_USER)


def credentials_of(call: Call) -> Credentials:
    """For the v2 API. The token of its root is the header of HTTP Basic."""
    return Credentials((call.token or "").encode("utf-8", "surrogateescape"), call.common_name, call.address)
