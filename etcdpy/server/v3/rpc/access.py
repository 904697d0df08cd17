"""Finds out who makes a call, from this member's present state.

Users, roles and data are in one log. So a service that asks here in the same step in which it reads decides on state
that is exactly as new as the data. A write carries its caller into the log, and is checked again when it is applied.

If the v2 API has users and this one has none, only v2's root may use this one (`etcdpy/server/login/policy.py`).

A stream, and a call that waits, outlive the age of their token (`lasting`). They don't outlive their user, its password
or its permissions: the service asks here again before each response.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from cluster.errors import ClusterError
from cluster.members.cluster_version import Version
from etcdpy.base.protocol.freshness import Freshness
from etcdpy.base.protocol.methods import Who
from etcdpy.server.cluster_service import awaited
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.login.passwords import Busy
from etcdpy.server.login.policy import V3_API, Api, Policy
from etcdpy.server.process.work import Work
from etcdpy.server.v3.auth.tokens import Tokens
from etcdpy.server.v3.commands import Admitted, Caller, Command, OnBehalf, Op, from_row
from etcdpy.server.v3.errors import EMPTY_USER, ONLY_V2_ROOT, TOO_MANY_LOGINS, RequestError
from etcdpy.server.v3.rpc.call import Call, LastingLogin
from etcdpy.server.v3.service import Service, as_request_error, result_of

ADMITTED_SINCE: Final = Version(0, 3)
NEVER_OLD: Final = 1 << 60
"""The revision of users and roles in a write whose user a certificate names. A change that overtakes a write in the log
may have revoked its token, so the write is refused, and the client logs in again. But no change revokes a certificate,
and its client would fail for as long as somebody adds users. The permissions are checked in either case."""

_ADMITTED: Final = int(Op.ADMITTED)
_ON_BEHALF: Final = int(Op.ON_BEHALF)
_V2_ALONE: Final = (Api.V2,)


class V2Logins(Protocol):
    def login_of(self, user: str) -> tuple[str, str]:
        """The name, with a tag of the present password."""

    def is_administrator(self, login: Sequence[str]) -> bool: ...


class Access:
    def __init__(self, service: Service, tokens: Tokens, policy: Policy, v2_logins: V2Logins) -> None:
        self._node = service.cluster.node
        self._auth = service.machine.auth
        self._v2_logins = v2_logins
        self._has_admitted = False
        self.policy = policy
        self.tokens = tokens

    async def catch_up(self, freshness: Freshness, call: Call) -> bool:
        """Like `Policy.catch_up`, but raises RequestError."""
        try:
            return await self.policy.catch_up(freshness, call.work.share)
        except ClusterError as failure:
            raise as_request_error(failure) from None

    def is_restricted(self) -> bool:
        """Whether only v2's root is admitted."""
        return self.policy.guards(V3_API) == _V2_ALONE

    def shuts_out(self, call: Call) -> bool:
        """Whether only v2's root is admitted, and this is somebody else."""
        return self.is_restricted() and (call.v2_login is None or not self._v2_logins.is_administrator(call.v2_login))

    async def v2_administrator(self, credentials: Credentials) -> str | None:
        """The name of a v2 user with the role root. Raises RequestError."""
        try:
            return await self.policy.root_of(Api.V2, credentials)
        except Busy:
            raise RequestError(TOO_MANY_LOGINS) from None

    async def verified(self, call: Call) -> Call:
        """The call, with `v2_login` if that matters and it is v2's root. Raises RequestError."""
        if not self.shuts_out(call):
            return call
        user = await self.v2_administrator(credentials_of(call))
        call = call.copy()
        call.work.share.user = user or call.work.share.user
        call.v2_login = self._v2_logins.login_of(user) if user else None
        return call

    def lasting(self, call: Call) -> Call:
        """The same call, but its login stays valid when its token expires."""
        if call.token is None:
            return call
        call = call.copy()
        call.login = LastingLogin()
        self.name_of(call)
        return call

    def caller(self, call: Call) -> Caller | None:
        """None while authentication is off, and for a client that has not logged in. Raises RequestError."""
        if not self._auth.enabled:
            if self.policy.guards(V3_API) and self.shuts_out(call):
                raise RequestError(ONLY_V2_ROOT)
            return None
        if name := _certified_name(call):
            caller: Caller | None = Caller(name, self._auth.revision)
        elif call.login is not None:
            caller = self._lasting_caller(call.token, call.login)
        else:
            caller = self.tokens.caller_of(call.token)
        if caller is not None:
            call.work.share.user = caller.user
        return caller

    def _lasting_caller(self, token: str | None, login: LastingLogin) -> Caller | None:
        """Uses the token as long as it is accepted, because each use extends its TTL."""
        auth = self._auth
        user = auth.users.get(login.user)
        is_valid = user is not None and user.password_hash == login.password_hash and auth.secret == login.secret
        if not (is_valid and login.is_token_refused):
            try:
                caller = self.tokens.caller_of(token)
            except RequestError:
                if not is_valid:
                    raise
                login.is_token_refused = True
            else:
                if not is_valid:
                    self._remember(caller, login)
                    return caller
        return Caller(login.user, auth.revision)

    def _remember(self, caller: Caller | None, login: LastingLogin) -> None:
        auth = self._auth
        if caller is not None and caller.auth_revision >= auth.revision and caller.user in auth.users:
            login.user, login.password_hash = caller.user, auth.users[caller.user].password_hash
            login.secret = auth.secret

    def propose(self, command: Command, call: Call, done: Callable[[Any], None]) -> None:
        """Replicates a client's command. `done` gets its result or an exception. May raise RequestError.

        This member may not know yet that v2 has authentication. So `Admitted` lets the replicated state decide. Members
        of version 0.2 don't know it: while the cluster has some, this member first catches up, and decides itself.
        """
        caller = self.caller(call)
        if caller is not None and _certified_name(call):
            caller = Caller(caller.user, NEVER_OLD)
        full: Command = command if caller is None else from_row(OnBehalf, (caller, command, _ON_BEHALF))
        work = call.work
        if self._has_admitted or self._knows_admitted():
            full = from_row(Admitted, (call.v2_login, full, _ADMITTED))
        elif call.v2_login is None:
            self._propose_after_read_index(full, work, done)
            return
        work.cancel_at_end(self._node.propose(full, done, work.share))

    def _propose(self, command: Command, work: Work, done: Callable[[Any], None]) -> None:
        work.cancel_at_end(self._node.propose(command, done, work.share))

    def _propose_after_read_index(self, command: Command, work: Work, done: Callable[[Any], None]) -> None:
        def decide(failure: Exception | None) -> None:
            if failure is not None:
                done(failure)
            elif self._knows_admitted():
                self._propose(from_row(Admitted, (None, command, _ADMITTED)), work, done)
            elif self.is_restricted():
                done(RequestError(ONLY_V2_ROOT))
            else:
                self._propose(command, work, done)

        work.cancel_at_end(self._node.read_index(decide))

    def _knows_admitted(self) -> bool:
        if not self._has_admitted:
            self._has_admitted = Version.parse(self._node.cluster_version) >= ADMITTED_SINCE
        return self._has_admitted

    async def write(self, command: Command, call: Call) -> Any:
        return await awaited(lambda done: self.propose(command, call, lambda result: done(result_of(result))))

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
        if who is Who.ANYONE or (who is Who.PERMITTED and self._auth.enabled):
            return
        caller = self.caller(call)
        if who is Who.ROOT:
            self._auth.check_administrator(caller)
        elif caller is None and self._auth.enabled:
            raise RequestError(EMPTY_USER)


def _certified_name(call: Call) -> str | None:
    return call.common_name if call.token is None and not call.is_gateway else None


def credentials_of(call: Call) -> Credentials:
    """For the v2 API. The token of its root is the header of HTTP Basic."""
    authorization = (call.token or "").encode("utf-8", "surrogateescape")
    return Credentials(authorization, call.common_name, call.address, call.work.share)
