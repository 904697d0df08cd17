"""The stream LeaseKeepAlive (etcd 3.5, v3rpc/lease.go). `etcdpy/server/v3/renewals.py` has the way to the leader.

This member finds out who the client is, and the leader decides whether that user may renew the lease. The leader
doesn't trust a member that is behind: a login is valid only if both know the same password and the same secret. If it
is not, this member catches up, and tries once more.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.errors import without_frames
from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.v3.commands import Caller, PermissionKind
from etcdpy.server.v3.errors import EMPTY_USER, INVALID_TOKEN, ONLY_V2_ROOT, RequestError
from etcdpy.server.v3.renewals import Renewals, Renewed
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call, Session, Sink
from etcdpy.server.v3.rpc.streams import run_for
from etcdpy.server.v3.service import Service
from etcdpy.server.v3.state_machine import check_lease

MAX_WAITING_RENEWALS: Final = 1000
"""A stream with more must wait."""

_OF_LOGINS: Final = frozenset((EMPTY_USER, INVALID_TOKEN, ONLY_V2_ROOT))


class Login(NamedTuple):
    """`proof` is a hash of the user's password hash and the secret, or empty without a user. A token `is_old` if it
    names an earlier revision of the users."""

    v2_login: Sequence[str] | None
    user: str = ""
    proof: bytes = b""
    is_old: bool = False


_ANONYMOUS: Final = Login(None)


class KeepAlive:
    """Create it in the running event loop."""

    def __init__(self, service: Service, access: Access, election_seconds: float) -> None:
        self.service = service
        self._access = access
        self._auth = service.machine.auth
        self.election_seconds = election_seconds
        call_later = asyncio.get_running_loop().call_later
        self.renewals = Renewals(
            service.cluster.node, service.machine.store, self._authorize, call_later, election_seconds
        )

    def open(self, call: Call, sink: Sink) -> Session:
        return _Session(self, self.service, self._access, call, sink)

    def renew_as_follower(self, id: int, call: Call, done: Callable[[Any], None]) -> None:
        node = self.service.cluster.node
        if node.lead == node.status.member_id:
            done(None)
        else:
            self.renewals.renew(id, self.login_of(call), call.work.share, done)

    def login_of(self, call: Call) -> Login:
        """By this member's state. Raises RequestError."""
        caller = self._access.caller(call)
        if caller is None:
            if self._auth.enabled:
                raise RequestError(EMPTY_USER)
            return _ANONYMOUS if call.v2_login is None else Login(call.v2_login)
        return Login(call.v2_login, caller.user, self._proof(caller.user), caller.auth_revision < self._auth.revision)

    def _proof(self, name: str) -> bytes:
        user = self._auth.users.get(name)
        password_hash = "" if user is None else user.password_hash
        return hashlib.sha256(self._auth.secret + password_hash.encode("utf-8", "surrogateescape")).digest()[:16]

    def _authorize(self, row: Any, id: int) -> None:
        """On the leader."""
        try:
            v2_login, user, proof, is_old = row
            if not self._auth.enabled:
                if self._access.is_restricted() and self._access.shuts_out(_v2_call(v2_login)):
                    raise RequestError(ONLY_V2_ROOT)
            elif not proof:
                raise RequestError(EMPTY_USER)
            elif proof != self._proof(user):
                raise RequestError(INVALID_TOKEN)
            else:
                caller = Caller(user, 0 if is_old else self._auth.revision)
                check_lease(self.service.machine, id, caller, PermissionKind.WRITE)
        except (TypeError, ValueError):  # from a peer
            raise RequestError(INVALID_TOKEN) from None


def _v2_call(v2_login: Sequence[str] | None) -> Call:
    call = Call()
    if v2_login is not None:
        user, tag = v2_login
        call.v2_login = user, tag
    return call


class _Request:
    """A renewal without a response. It `is_retried` after the member has caught up."""

    __slots__ = ("id", "is_retried", "may_pass", "result")

    def __init__(self, id: int) -> None:
        self.id = id
        self.result: Renewed | RequestError | None = None
        self.may_pass = False  # whether catching up may end the refusal
        self.is_retried = False


class _Session:
    """Passes each renewal on at once, and responds in order. An unknown lease gets the TTL 0. A refusal ends the
    stream."""

    def __init__(self, keep_alive: KeepAlive, service: Service, access: Access, call: Call, sink: Sink) -> None:
        self._keep_alive = keep_alive
        self._service = service
        self._access = access
        self._call = call
        self._sink = sink
        self._requests: deque[_Request] = deque()
        self._has_all_requests = False
        self._is_paused = False
        self._is_closed = False
        self._task: asyncio.Task[None] | None = None

    def receive(self, request: Fields) -> None:
        self._requests.append(_Request(request.get("ID", 0)))
        self._renew(self._requests[-1])
        if len(self._requests) >= (1 if self._keep_alive.renewals.is_crowded else MAX_WAITING_RENEWALS):
            self._is_paused = True
            self._sink.pause_requests()

    def end_of_requests(self) -> None:
        self._has_all_requests = True
        self._respond()

    def close(self) -> None:
        self._is_closed = True
        self._requests.clear()
        if self._task is not None:
            self._task.cancel()

    def _renew(self, request: _Request) -> None:
        try:
            login = self._keep_alive.login_of(self._call)
        except RequestError as refusal:
            request.may_pass = True
            self._finish(request, without_frames(refusal))
        else:
            self._keep_alive.renewals.renew(request.id, login, self._call.work.share, partial(self._finish, request))

    def _finish(self, request: _Request, result: Renewed | RequestError) -> None:
        request.result = result
        self._respond()

    def _respond(self) -> None:
        requests = self._requests
        while self._task is None and requests and (result := requests[0].result) is not None:
            request = requests[0]
            if isinstance(result, RequestError):
                if (request.may_pass or result.kind in _OF_LOGINS) and not request.is_retried:
                    self._task = run_for(self._sink, self._retry())
                else:
                    self._sink.finish(result)
                return
            if self._sink.is_congested:
                self._task = run_for(self._sink, self._drain())
                return
            requests.popleft()
            self._sink.send({"header": self._service.header(result.revision), "ID": request.id, "TTL": result.ttl})
        if self._is_closed:
            return
        if self._has_all_requests and not requests:
            self._sink.finish(None)
        elif self._is_paused and len(requests) <= (
            0 if self._keep_alive.renewals.is_crowded else MAX_WAITING_RENEWALS // 2
        ):
            self._is_paused = False
            self._sink.resume_requests()

    async def _drain(self) -> None:
        await self._sink.drained()
        self._task = None
        self._respond()

    async def _retry(self) -> None:
        refused = [request for request in self._requests if isinstance(request.result, RequestError)]
        await self._service.confirm()
        self._call = await self._access.verified(self._call)
        for request in refused:
            request.result, request.is_retried = None, True
            self._renew(request)
        self._task = None
        self._respond()
