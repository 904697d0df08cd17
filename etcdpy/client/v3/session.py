"""Sends one gRPC request to the cluster: it logs in, and tries other members after a failure.

A request that `writes` is sent again only if it has surely not run. All others go to one member after the other."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Method
from etcdpy.base.protocol.status import INTERNAL, UNAVAILABLE
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.errors import EtcdError, PermissionDenied, Unavailable, UnknownOutcome
from etcdpy.client.flow import Call, Exchange, Flow, Messages, Overdue, Pending, Reply, Sleep, now
from etcdpy.client.hedging import Overtaken, Race
from etcdpy.client.http import ConnectionFailed, ConnectionLost
from etcdpy.client.schemes import explain
from etcdpy.client.search import LEARN_AGAIN_SECONDS, LEARN_EVERY_SECONDS, ROUND_PAUSE_SECONDS, BaseSession, Search
from etcdpy.client.session import MEMBERS_FOR_ANYBODY
from etcdpy.client.v3 import statuses
from etcdpy.client.v3.codec import Damaged, decode, encode, to_bytes
from etcdpy.client.v3.namespace import Namespace

HAS_LEADER: Final = ((b"hasleader", b"true"),)
"""Without it, a member that is cut off keeps a watch silent, and a write waiting."""
_FORWARDED: Final = (methods.LEASE_KEEP_ALIVE, methods.LEASE_TIME_TO_LIVE, methods.AUTHENTICATE)


class Request:
    """One call for any member. An `anonymous` one has no token. `repeated_success` is the text of the refusal that a
    retry gets if an earlier attempt has worked. Unless it `waits`, it fails at once if all ports are closed."""

    __slots__ = (
        "anonymous",
        "fields",
        "may_have_run",
        "message",
        "method",
        "needs_leader",
        "repeated_success",
        "waits",
        "writes",
    )

    def __init__(
        self,
        method: Method,
        fields: Fields,
        *,
        writes: bool = False,
        needs_leader: bool = True,
        anonymous: bool = False,
        repeated_success: str = "",
        waits: bool = True,
    ) -> None:
        self.fields = fields
        self.waits = waits
        self.method = method
        self.message = encode(method.request, fields)
        self.writes = writes
        self.needs_leader = needs_leader
        self.anonymous = anonymous
        self.repeated_success = repeated_success
        self.may_have_run = False

    @property
    def goes_to_leader(self) -> bool:
        """Such a request can get lost behind a healthy member."""
        if self.method is methods.TXN:
            return has_writes(self.fields)
        return self.method.changes or self.method in _FORWARDED


def has_writes(transaction: Fields) -> bool:
    operations = (*(transaction.get("success") or ()), *(transaction.get("failure") or ()))
    return any(one.keys() != {"request_range"} for one in operations)


@dataclass(slots=True)
class Response:
    """With status 0, `fields` are the first message, and `stream` has the others."""

    status: Reply
    fields: Fields
    stream: Messages | None = None


class _Login:
    refusal: EtcdError | None = None


class Session(BaseSession):
    def __init__(
        self,
        endpoints: str | Iterable[str],
        username: str | None,
        password: str | None,
        timeout: float,
        *,
        learns: bool = True,
        namespace: str | bytes = "",
    ) -> None:
        super().__init__(endpoints, username, password, timeout, learns=learns)
        self.prefix = to_bytes("namespace", namespace)
        self._namespace = Namespace(self.prefix) if self.prefix else None
        self.waits = True
        """False for tools that fail at once if all ports are closed."""
        self._cluster_id = 0
        self._lacks_members = True
        """The last request for the list of members has failed. It may need a token."""
        self._token = b""
        """Empty while authentication is off."""
        self._logins = 0
        self._doubts_token = False
        """After a call with it has failed. etcd waits until its log has reached the index in a simple token, and a
        restored cluster's log begins again. So such a token gets no response, not even a refusal."""
        self._running_login: dict[int, _Login] = {}
        """By the id of the process, because a forked child must not wait for a thread of its parent."""

    def ask(self, request: Request, timeout: float | None = None) -> Flow[Fields]:
        """Raises Unavailable, UnknownOutcome, or the error of a refusal."""
        return (yield from self.open(request, timeout)).fields

    def open(self, request: Request, timeout: float | None = None) -> Flow[Response]:
        """The same for a method with a stream of responses, which the caller must close."""
        timeout = self.timeout if timeout is None else timeout
        if self._namespace is not None:
            kind = request.method.request
            request.message = encode(kind, self._namespace.add(kind, request.fields))
        if self.login is None or request.anonymous:
            return self._send(request, timeout)
        return self._search_as_user(request, timeout)

    def ask_member(self, endpoint: Endpoint, request: Request, seconds: float) -> Flow[Response]:
        """One attempt. Raises ConnectionFailed."""
        return self._read(request, (yield self._call(endpoint, request, seconds, seconds, seconds)))

    def decode(self, method: Method, message: bytes) -> Fields:
        """Raises Damaged."""
        fields = decode(method.response, message)
        if self._namespace is not None:
            self._namespace.strip(method.response, fields)
        return fields

    # Failover

    def _send(self, request: Request, timeout: float) -> Flow[Response]:
        return self._search(request, Search(self, timeout, self.waits and request.waits), self.ready_member())

    def _search(self, request: Request, search: Search, ready: Endpoint | None = None) -> Flow[Response]:
        is_patient = request.writes or request.method is methods.SNAPSHOT
        reply: Reply | Overtaken[Response]
        while True:
            endpoint, attempt, left = (
                (ready, search.attempt, search.timeout) if ready else (yield from search.next_attempt())
            )
            ready = None
            try:
                try:
                    reply = yield self._call(endpoint, request, attempt, left if is_patient else attempt / 2, left)
                except Overdue as overdue:
                    race = Race(self.manager, overdue.pending, search.deadline)
                    reply = yield from race.against(self._hedge(request, search, overdue.pending))
            except ConnectionFailed as unexplained:
                failure = yield from explain(endpoint, unexplained)
                failure.__traceback__ = None  # a cycle with this frame would keep the variables of all callers
                search.lost(endpoint, failure)
                if failure.sent and request.writes:
                    raise UnknownOutcome("the write may have happened", cause=f"{endpoint.url}: {failure}") from None
                request.may_have_run |= failure.sent
                continue
            if isinstance(reply, Overtaken):
                return reply.result
            response = self._read(request, reply)
            if not response.status.code or self._is_final(endpoint, request, response.status, search):
                self.manager.answered(endpoint, request.needs_leader)
                return response

    def _hedge(self, request: Request, search: Search, slow: Pending) -> Flow[Response]:
        """Runs beside a slow call, whose connection has just got a PING."""
        if request.goes_to_leader:
            yield Sleep(min(search.attempt / 2, search.seconds_left()))
        else:
            yield from self._await_better_member(request, search, slow)
        request.may_have_run = True
        search.overdue(slow.endpoint)
        return (yield from self._search(request, search))

    def _await_better_member(self, request: Request, search: Search, slow: Pending) -> Flow[None]:
        """Returns at the deadline, or when another connection works and this one doesn't. A member that is cut off
        answers PINGs, so it must also pass a probe."""
        endpoint, probe = slow.endpoint, partial(self._probe, request.needs_leader)
        while now() < search.deadline:
            seconds = min(search.attempt / 2, search.seconds_left())
            began = now()
            has_passed = yield from self.manager.probe(endpoint, seconds, probe)
            yield Sleep(max(began + seconds - now(), 0.0))
            if is_silent := slow.silent_since <= began:
                endpoint.avoid(now())
                if has_passed:
                    return
            tried = [endpoint]
            while not has_passed and now() < search.deadline and (other := self.endpoints.choose(tried)):
                tried.append(other)
                if (yield from self.manager.probe(other, min(seconds, search.seconds_left()), probe)):
                    reason = "no response to a PING" if is_silent else "no contact with a quorum"
                    self.manager.lost(endpoint, ConnectionFailed(reason, sent=True))
                    self.manager.answered(other, request.needs_leader)
                    return

    def _probe(self, needs_leader: bool, endpoint: Endpoint, seconds: float) -> Flow[bool]:
        """The cheapest call that needs a quorum. etcd 3.4 only checks that it has a leader."""
        if not endpoint.trusted and not (yield from self.belongs_to_cluster(endpoint, seconds)):
            return False
        request = Request(methods.MEMBER_LIST, {"linearizable": needs_leader}, needs_leader=needs_leader)
        status = (yield from self.ask_member(endpoint, request, seconds)).status
        return not status.code or statuses.refusal_of(status) is not None

    def _is_final(self, endpoint: Endpoint, request: Request, status: Reply, search: Search) -> bool:
        """Whether an error means success. If it returns False, the next member is asked."""
        if refusal := statuses.refusal_of(status):
            if request.may_have_run and request.repeated_success and status.text.endswith(request.repeated_success):
                return True
            self.manager.answered(endpoint, request.needs_leader)
            raise refusal
        if status.text == statuses.DISK_IS_FULL:
            search.refused(endpoint, status.text, status.code)
            return False
        search.failed(endpoint, status.text, worth_waiting=True, is_lost=status.code == UNAVAILABLE)
        if not statuses.was_not_run(status):
            if request.writes:
                raise UnknownOutcome(status.text, status.code, f"the write may have happened on {endpoint.url}")
            request.may_have_run = True
        return False

    def _call(self, endpoint: Endpoint, request: Request, attempt: float, first_byte: float, seconds: float) -> Call:
        metadata: tuple[tuple[bytes, bytes], ...] = HAS_LEADER if request.needs_leader else ()
        if self._token and not request.anonymous:
            metadata += ((b"token", self._token),)
        method = request.method
        streams = method.streams_responses and method is not methods.LEASE_KEEP_ALIVE  # one call for each renewal
        sends, lingers = method.streams_requests, first_byte < seconds
        return Call(
            endpoint, method.path, request.message, attempt, first_byte, seconds, metadata, sends, streams, lingers
        )

    def _read(self, request: Request, reply: Reply) -> Response:
        if reply.code:
            return Response(reply, {})
        try:
            fields = self.decode(request.method, reply.message)
        except Damaged as error:
            status, fields = Reply(INTERNAL, str(error)), {}
        else:
            if "canceled" not in fields or "compact_revision" in fields:
                return Response(reply, fields, reply.stream)
            status = statuses.of_cancel_reason(fields.get("cancel_reason", ""))  # etcd refuses a watch in a message
        if reply.stream is not None:
            reply.stream.close()
        return Response(status, fields)

    # Logins

    def _search_as_user(self, request: Request, timeout: float) -> Flow[Response]:
        deadline = now() + timeout
        tries = 0
        if not self._logins:
            tries = 1
            yield from self._log_in(0, request, deadline)
        elif self._doubts_token and request.needs_leader:
            self._doubts_token = False
            with suppress(EtcdError):  # the old token may be good
                yield from self._log_in(self._logins, request, now() + timeout / 3)
        while True:
            logins = self._logins
            try:
                return (yield from self._send(request, max(deadline - now(), 0.001)))
            except (Unavailable, UnknownOutcome):
                self._doubts_token |= bool(self._token) and logins == self._logins
                raise
            except PermissionDenied as refusal:
                # Without a token, a certificate may have named another user. etcd 3.4 doesn't tell a watch the reason.
                may_be_stale = not tries and (not self._token or request.method is methods.WATCH)
                is_late = tries > 0 and deadline - now() < timeout / 4 + ROUND_PAUSE_SECONDS
                if is_late or not (statuses.needs_login(refusal) or may_be_stale):
                    raise
            if tries > 1:
                yield Sleep(ROUND_PAUSE_SECONDS)
            tries += 1
            yield from self._log_in(logins, request, deadline)

    def _log_in(self, logins: int, cause: Request, deadline: float) -> Flow[None]:
        """Returns when there is a newer token than that of this number of logins. Only one caller asks for it."""
        own, process = _Login(), os.getpid()
        try:
            while self._logins == logins:
                running = self._running_login.setdefault(process, own)
                if running is own:
                    if self._logins == logins:
                        yield from self._authenticate(own, cause, deadline)
                    return
                if now() >= deadline:
                    reasons = {url: str(loss) for url, loss in self.manager.losses.copy().items()}
                    raise Unavailable("no member answered the login", reasons=reasons)
                yield from self.manager.pause(deadline)
                if refusal := running.refusal:
                    raise PermissionDenied(refusal.message, refusal.code)
        finally:
            if self._running_login.get(process) is own:
                del self._running_login[process]

    def _authenticate(self, login: _Login, cause: Request, deadline: float) -> Flow[None]:
        assert self.login is not None
        fields = {"name": self.login[0], "password": self.login[1]}
        request = Request(
            methods.AUTHENTICATE, fields, needs_leader=cause.needs_leader, anonymous=True, waits=cause.waits
        )
        try:
            token = (yield from self.ask(request, max(deadline - now(), 0.001))).get("token", "")
        except PermissionDenied as refusal:
            login.refusal = refusal
            raise
        except EtcdError as error:
            if not error.message.endswith(statuses.AUTH_IS_OFF):
                raise
            token = ""
        self._token = token.encode()
        self._logins += 1
        if self._lacks_members:
            self._learns_at = 0.0

    # Members

    def learn_members(self, seconds: float) -> Flow[None]:
        """Updates the list of members from time to time. The following request reports any errors."""
        if now() < self._learns_at or not self.learns:
            return
        self._learns_at, self._lacks_members = now() + LEARN_AGAIN_SECONDS, True
        endpoint = self.endpoints.choose()
        if endpoint is None or not endpoint.trusted:
            return
        try:
            response = yield from self.ask_member(
                endpoint, Request(methods.MEMBER_LIST, {}, needs_leader=False), seconds
            )
        except ConnectionFailed as failure:
            self.manager.lost(endpoint, failure)
            return
        endpoint.has_answered = True
        if cluster_id := cluster_of(response.fields):
            self._cluster_id, self._lacks_members = cluster_id, False
            own = response.fields["header"].get("member_id", 0)
            listed = [
                one for one in response.fields.get("members", ()) if not one.get("isLearner") or one.get("ID") == own
            ]
            urls = {f"{one.get('ID', 0):x}": one.get("clientURLs", ()) for one in listed}
            yield from self._discovery.learn(endpoint, f"{own:x}", urls, seconds)
            self._learns_at = now() + LEARN_EVERY_SECONDS
        elif isinstance(statuses.refusal_of(response.status), PermissionDenied):  # or until the next login
            self._learns_at = now() + LEARN_EVERY_SECONDS

    def belongs_to_cluster(self, endpoint: Endpoint, seconds: float) -> Flow[bool]:
        """Whether a learned URL leads to this cluster. Until then, it gets no token, password or write. Only a watch
        shows the cluster's id on all servers without a login."""
        request = Request(methods.WATCH, {"create_request": {"key": b"\0"}}, needs_leader=False, anonymous=True)
        response = yield from self.ask_member(endpoint, request, seconds)
        if response.stream is not None:
            response.stream.close()
        cluster_id = b"%x" % cluster_of(response.fields) if "header" in response.fields else b""
        if not cluster_id and response.status.code == statuses.UNAUTHENTICATED:  # etcdpy, if only v2 has authentication
            cluster_id = (yield Exchange(endpoint, MEMBERS_FOR_ANYBODY, seconds, seconds, seconds)).cluster_id
        if not cluster_id:
            raise ConnectionLost(response.status.text, sent=False)
        endpoint.trusted = cluster_id == b"%x" % self._cluster_id
        if not endpoint.trusted:
            self.endpoints.forget(endpoint)
        return endpoint.trusted


def cluster_of(response: Fields) -> int:
    cluster_id: int = response.get("header", {}).get("cluster_id", 0)
    return cluster_id
