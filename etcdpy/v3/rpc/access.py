"""Finds out who makes a call, from this member's present state.

Users, roles and data are in one log. So a service that asks here in the same step in which it reads decides on state
that is exactly as new as the data. A write carries its caller into the log, and is checked again when it is applied.

If the v2 API has users and this one has none, only v2's root may use this one. So an upgrade gives nobody new access.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

from etcdpy.cluster_service import awaited
from etcdpy.login.credentials import Credentials
from etcdpy.v3.admission import propose_admitted
from etcdpy.v3.auth.tokens import Tokens
from etcdpy.v3.commands import Caller, Command, OnBehalf, Op, from_row
from etcdpy.v3.errors import EMPTY_USER, ONLY_V2_ROOT, UNKNOWN, ErrorKind, RequestError
from etcdpy.v3.rpc.call import Call
from etcdpy.v3.rpc.methods import Who
from etcdpy.v3.service import Service, result_of

_ON_BEHALF: Final = int(Op.ON_BEHALF)

V2Administrator: TypeAlias = Callable[[Credentials], Awaitable[str | None]]
"""Returns the name of a v2 user with the role root, or None."""


class V2Logins(Protocol):
    def login_of(self, user: str) -> tuple[str, str]:
        """The name, with a tag of the present password."""

    def is_administrator(self, login: Sequence[str]) -> bool: ...


class V2Users(NamedTuple):
    is_enabled: Callable[[], bool]
    administrator: V2Administrator
    logins: V2Logins


class Access:
    def __init__(self, service: Service, tokens: Tokens, v2: V2Users) -> None:
        self._node = service.cluster.node
        self._auth = service.machine.auth
        self._v2_has_users = v2.is_enabled
        self._v2_logins = v2.logins
        self.v2_administrator = v2.administrator
        self.tokens = tokens

    def is_restricted(self) -> bool:
        """Whether only v2's root is admitted."""
        return not self._auth.enabled and self._v2_has_users()

    def shuts_out(self, call: Call) -> bool:
        """Whether only v2's root is admitted, and this is somebody else."""
        return self.is_restricted() and (call.v2_login is None or not self._v2_logins.is_administrator(call.v2_login))

    async def verified(self, call: Call) -> Call:
        """The call, with `v2_login` if that matters and it is v2's root."""
        if not self.shuts_out(call):
            return call
        user = await self.v2_administrator(credentials_of(call))
        login = self._v2_logins.login_of(user) if user else None
        return Call(call.token, call.common_name, call.address, call.requires_leader, call.is_gateway, login)

    def caller(self, call: Call) -> Caller | None:
        """None while authentication is off, and for a client that has not logged in. Raises RequestError."""
        if not self._auth.enabled:
            if self.shuts_out(call):
                raise RequestError(ONLY_V2_ROOT)
            return None
        if call.token is None and call.common_name and not call.is_gateway:
            return Caller(call.common_name, self._auth.revision)
        return self.tokens.caller_of(call.token)

    def propose(self, command: Command, call: Call, done: Callable[[Any], None]) -> None:
        """Replicates a client's command. `done` gets its result or a RequestError. May raise that, too."""
        caller = self.caller(call)
        full: Command = command if caller is None else from_row(OnBehalf, (caller, command, _ON_BEHALF))
        propose_admitted(self._node, full, call.v2_login, self.is_restricted, lambda result: done(result_of(result)))

    async def write(self, command: Command, call: Call) -> Any:
        return await awaited(lambda done: self.propose(command, call, done))

    def name_of(self, call: Call) -> str:
        """The user's name, or "" for a client without a valid login."""
        try:
            caller = self.caller(call)
        except RequestError:
            return ""
        if caller is not None:
            return caller.user
        return "" if call.v2_login is None else call.v2_login[0]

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
