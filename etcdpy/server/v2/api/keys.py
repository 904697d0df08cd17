"""`/v2/keys`: parses a request, checks the permission, executes it, and renders the response.

All HTTP transports use it. Watches with `stream=true` work only through `serve`.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from cluster.members.cluster_version import Version
from etcdpy.base.golang.form import MAX_FORM_BYTES
from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.freshness import V2_READ
from etcdpy.base.protocol.startup import NOT_READY_HEADER, OWN_AGENT
from etcdpy.server.http.direct import Answer
from etcdpy.server.http.request import BodyTooLarge, Request
from etcdpy.server.http.responses import Response, too_many_logins
from etcdpy.server.http.stream import LargeResponse, Stream
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.login.policy import Policy
from etcdpy.server.login.verifier import UNKNOWN, Unknown
from etcdpy.server.process.audit_log import BLOCKED, REFUSED, AuditLog
from etcdpy.server.process.startup_refusals import report_startup_refusal
from etcdpy.server.process.work import PATIENCE_SECONDS, Work, resolve
from etcdpy.server.v2.api.counters import NO_RESULT, SLOW_SECONDS, RequestCounters, RequestTally
from etcdpy.server.v2.api.parse import KEYS_PREFIX, KeysRequest, has_form_body, parse_keys
from etcdpy.server.v2.api.reads import Reads, Rendered
from etcdpy.server.v2.api.refused import body_too_large
from etcdpy.server.v2.api.render import as_etcd_error, error_response, event_response, watch_headers
from etcdpy.server.v2.api.watch import WatchPoll, WatchStream
from etcdpy.server.v2.auth.access_control import AccessControl
from etcdpy.server.v2.commands import Access, Get, OnBehalf, Op, Watch, WithPassword, password_tag
from etcdpy.server.v2.errors import COMPARE_FAILED, INVALID_FORM, RAFT_INTERNAL, UNAUTHORIZED, EtcdError
from etcdpy.server.v2.service import Service
from etcdpy.server.v2.store.event import Event

log = logging.getLogger(logger_name(__name__))

Reply = Callable[[Response | LargeResponse | Watch], None]
"""Receives a response, or a watch that is allowed."""

_READS: Final = frozenset(("GET", "HEAD"))
_NAMES: Final = {method: f"{method} {KEYS_PREFIX}" for method in (*_READS, "PUT", "POST", "DELETE")}
_QUORUM_GET: Final = "QGET"
"""The name of the method in etcd's metrics."""
_WITH_PASSWORD_SINCE: Final = Version(0, 3)
_WITH_PASSWORD: Final = int(Op.WITH_PASSWORD)
_from_row: Final[Any] = tuple.__new__
"""The constructor of a named tuple is interpreted, also in a compiled module."""
DENIED: Final = EtcdError(UNAUTHORIZED, "Insufficient credentials")


class Keys:
    def __init__(
        self,
        service: Service,
        access_control: AccessControl,
        policy: Policy,
        counters: RequestCounters,
        max_request_bytes: int,
        quirks: bool = False,
        audit: AuditLog | None = None,
    ) -> None:
        self._service = service
        self._reads = Reads(service)
        self._access_control = access_control
        self._auth = access_control.state
        self._policy = policy
        self._counters = counters
        self._max_request_bytes = max_request_bytes
        self._quirks = quirks
        self._audit = audit
        self._checks_passwords = False

    async def serve(self, request: Request) -> Response | Stream:
        """Answers a request with one of `KEYS_METHODS`."""
        method, path, query, content_type, content_length = request[:5]
        body = b""
        try:
            if has_form_body(method, content_type):
                body = await request.read(self._max_request_bytes)
        except EtcdError as error:
            return self.refusal(error)
        except BodyTooLarge:
            return self.too_large(content_length)
        handle = partial(self.handle, method, path, query, content_type, body, request.credentials, request.work)
        answered: asyncio.Future[Response | LargeResponse | Watch] = asyncio.get_running_loop().create_future()
        await request.work.in_turn(partial(handle, partial(resolve, answered)))
        answer = await answered
        return self._begin_watch(answer, request.work)

    def handle(
        self,
        method: str,
        path: str,
        query: str,
        content_type: str | None,
        body: bytes,
        credentials: Credentials,
        work: Work,
        reply: Reply,
    ) -> None:
        """Answers a request by calling `reply` once, now or later. `parse_keys` explains the first arguments."""
        try:
            request = parse_keys(method, path, query, content_type, body, quirks=self._quirks)
        except EtcdError as error:
            reply(self.refusal(error))
            return
        self.perform(method, request, reply, credentials, work)

    def prepare(self, method: str, path: str, query: str, content_type: str | None) -> Answer | None:
        """Parses a request without its body (`direct.Prepare`). Streams and invalid requests are not simple."""
        if path != KEYS_PREFIX and not path.startswith(f"{KEYS_PREFIX}/"):
            return None
        if method in ("PUT", "POST"):
            return lambda body, credentials, work, reply: self.handle(
                method, path, query, content_type, body, credentials, work, reply
            )
        try:
            request = parse_keys(method, path, query, content_type, b"", quirks=self._quirks)
        except EtcdError:
            return None
        operation = request.operation
        if type(operation) is not Watch:
            return lambda body, credentials, work, reply: self.perform(method, request, reply, credentials, work)
        if operation.stream:
            return None
        return lambda body, credentials, work, reply: self.perform(
            method, request, lambda answer: reply(self._begin_watch(answer, work)), credentials, work
        )

    def perform(
        self,
        method: str,
        request: KeysRequest,
        reply: Reply,
        credentials: Credentials,
        work: Work,
        may_wait: bool = True,
    ) -> None:
        """Answers a parsed request, if it is allowed."""
        work.name(_NAMES[method])
        if not self._policy.has_caught_up and not self._serves_early(request, work, may_wait):
            work.tally = work.tally or RequestTally(self._counters, method)
            reason = self._policy.unready_reason()
            report_startup_refusal(work.share, reason, self._policy.grace_seconds())
            refusal = self.refusal(EtcdError(RAFT_INTERNAL, reason))
            reply(Response(refusal.status, f"{refusal.headers}{NOT_READY_HEADER}: true\r\n", refusal.body))
            return
        if not self._policy.has_caught_up and may_wait and self._must_catch_up(request):
            retry = partial(self.perform, method, request, reply, credentials, work, may_wait=False)
            work.cancel_at_end(asyncio.create_task(self._after_catching_up(retry, work)))
            return
        if self._audit and method not in _READS:
            if self._audit.refuses_change():
                work.tally = work.tally or RequestTally(self._counters, method)
                reply(self.refusal(EtcdError(RAFT_INTERNAL, BLOCKED)))
                return
            reply = partial(_reply_when_written, self._audit, work, reply)
        if not self._auth.enabled:
            self._perform(method, request, reply, None, credentials, work)
            return
        user = self._access_control.known(credentials)
        if user is UNKNOWN:
            self._access_control.identify(
                credentials, partial(self._perform_as, method, request, reply, credentials, work)
            )
        else:
            self._perform_as(method, request, reply, credentials, work, user)

    def _must_catch_up(self, request: KeysRequest) -> bool:
        """Whether this is a local read during startup, and a reachable majority may know newer data or rules."""
        if self._reads_before_joining(request):
            return self._policy.grace_seconds() > 0
        if not _is_local_read(request) or self._service.node.disk.lacks_space:
            return False
        return self._policy.grace_seconds() > 0 and not self._policy.serves_at_once(V2_READ)

    def _reads_before_joining(self, request: KeysRequest) -> bool:
        return _is_local_read(request) and self._policy.is_joining

    async def _after_catching_up(self, retry: Callable[[], None], work: Work) -> None:
        await self._policy.catch_up(V2_READ, work.share)
        retry()

    def _serves_early(self, request: KeysRequest, work: Work, may_wait: bool) -> bool:
        """Whether a member that has not caught up accepts the request. Only our own client is known to retry."""
        operation = request.operation
        if self._reads_before_joining(request):
            if not (may_wait and self._must_catch_up(request)):
                return False
        elif type(operation) is Get:
            if not operation.quorum and not self._must_catch_up(request):
                return True
        elif type(operation) is not Watch and self._service.node.disk.lacks_space:
            return True  # the client gets the more useful error
        if work.share.agent.startswith(OWN_AGENT):
            return False
        return type(operation) is Watch or self._policy.grace_seconds() > 0

    def _perform_as(
        self,
        method: str,
        request: KeysRequest,
        reply: Reply,
        credentials: Credentials,
        work: Work,
        user: str | Unknown | None,
    ) -> None:
        """`user` is None for wrong credentials, and `UNKNOWN` if they were not checked."""
        if isinstance(user, Unknown):
            reply(too_many_logins())
            return
        work.share.user = user or work.share.user
        access: Access = _from_row(Access, (user or "", request.key, request.recursive, method not in _READS))
        if user is None or not self._access_control.allows(access):
            if self._audit and access.write:
                self._audit.add(access.user, credentials.address, REFUSED, access.key, 0)
            reply(self.refusal(DENIED))
        else:
            self._perform(method, request, reply, access, credentials, work)

    def _perform(
        self,
        method: str,
        request: KeysRequest,
        reply: Reply,
        access: Access | None,
        credentials: Credentials,
        work: Work,
    ) -> None:
        """`access` is None without authentication."""
        operation = request.operation
        begun = time.monotonic()
        if type(operation) is Watch:
            reply(operation._replace(access=access or Access("", request.key, request.recursive, write=False)))
        elif type(operation) is not Get:
            command: Any = operation
            done = self._when_done(method, request, begun, reply, access, credentials, work)
            command = command if access is None else self._on_behalf(access, command, credentials)
            work.cancel_at_end(self._service.write(command, done, work.share))
        elif operation.quorum or work.tally is not None or (result := self._reads.read_if_small(operation)) is None:
            counted = _QUORUM_GET if operation.quorum else method
            self._reads.read(
                operation, work, self._when_done(counted, request, begun, reply, access, credentials, work)
            )
        else:
            self._counters.received[method] += 1
            seconds = time.monotonic() - begun
            if type(result) is Event:
                self._counters.durations[method].observe(seconds)
            elif isinstance(result, Exception):
                self._counters.failed[method, as_etcd_error(result).http_status] += 1
            reply(self._response(method, request, result, seconds, work))

    def _on_behalf(self, access: Access, command: Any, credentials: Credentials) -> Any:
        """The permission is checked again when the command is applied. So is the password, if all members can."""
        if not self._checks_passwords:
            self._checks_passwords = Version.parse(self._service.node.cluster_version) >= _WITH_PASSWORD_SINCE
        if credentials.authorization and self._checks_passwords:
            tag = password_tag(self._auth.password_hash(access.user) or "")
            return _from_row(WithPassword, (access, tag, command, _WITH_PASSWORD))
        return OnBehalf(access, command)

    def _when_done(
        self,
        method: str,
        request: KeysRequest,
        begun: float,
        reply: Reply,
        access: Access | None,
        credentials: Credentials,
        work: Work,
    ) -> Callable[[Any], None]:
        """Counts a request that needs the cluster. Returns the function that answers it with the cluster's result."""
        earlier = work.tally  # of a request that begins again
        tally = earlier if type(earlier) is RequestTally else RequestTally(self._counters, method)
        work.tally, tally.error_status = tally, NO_RESULT
        reads = type(request.operation) is Get

        def done(result: Any) -> None:
            if self._audit and type(result) is Event and not reads:
                self._audit.add(
                    access.user if access else "", credentials.address, result.action, result.node.key, result.index
                )
            try:
                if self._auth.enabled:
                    if not work.has_ended and self._is_outdated(reads, result, access, credentials):
                        tally.error_status = DENIED.http_status  # unless it is admitted again
                        self.perform("GET" if method == _QUORUM_GET else method, request, reply, credentials, work)
                        return
                    result = self._as_allowed(result, access or Access("", request.key, request.recursive, True))
                tally.seconds = time.monotonic() - begun
                response = self._response(method, request, result, tally.seconds, work)
                if tally.seconds <= PATIENCE_SECONDS or not work.share.has_hung_up:
                    tally.error_status = response.status if type(response) is Response and response.status >= 400 else 0
            except Exception:  # the node calls this function, and an exception would stop it
                log.exception("response could not be encoded")
                response = self.refusal(as_etcd_error(RuntimeError()))
            reply(response)

        return done

    def _is_outdated(self, reads: bool, result: Any, access: Access | None, credentials: Credentials) -> bool:
        """Whether a request must begin again, because this member has learned meanwhile that authentication is on, or
        that the user has changed. A write is repeated only if it was refused."""
        if not reads and not (type(result) is EtcdError and result.code == UNAUTHORIZED):
            return False
        return access is None or self._access_control.known(credentials) != access.user

    def _as_allowed(self, result: Any, access: Access) -> Any:
        """Removes everything from a result that the user may not see. Permissions may have changed since the request. A
        user that may write but not read the key must not see its old value (with etcd's quirks, the user does)."""
        user, key, recursive, write = access
        if not write:
            return result if self._access_control.allows(access) else DENIED
        if self._quirks or self._access_control.allows(_from_row(Access, (user, key, recursive, False))):
            return result
        return _without_old_values(result)

    def _response(
        self, method: str, request: KeysRequest, result: Any, seconds: float, work: Work
    ) -> Response | LargeResponse:
        if seconds > SLOW_SECONDS:
            size = len(request.key) + len(getattr(request.operation, "value", None) or "")
            self._counters.slow.add(seconds, work.share.log_fields, method=method, key=request.key, request_size=size)
        if type(result) is Event:
            node = self._service.node
            no_value, cluster_id = request.no_value_on_success, self._service.cluster_id
            return event_response(result, no_value, cluster_id, node.raft_index, node.term)
        if isinstance(result, Rendered):
            node = self._service.node
            headers = watch_headers(self._service.cluster_id, result.index, node.raft_index, node.term)
            return LargeResponse(headers, result.pieces(), work)
        return self.refusal(as_etcd_error(result))

    def refusal(self, error: EtcdError) -> Response:
        return error_response(error, self._service.cluster_id)

    def too_large(self, content_length: int | None) -> Response:
        """The response for a form that is too large. Above 10 MiB, it is the same as in etcd, which has only Go's limit
        for forms. This is not enough: etcd accepts values with which it can't read its log again."""
        if (content_length or 0) > MAX_FORM_BYTES:
            return self.refusal(EtcdError(INVALID_FORM, "http: POST too large")).closing()
        refusal = self.refusal(EtcdError(INVALID_FORM, body_too_large(self._max_request_bytes)))
        return Response(413, refusal.headers, refusal.body, close=True)

    def _begin_watch(self, watch: Response | LargeResponse | Watch, work: Work) -> Response | Stream:
        """Begins a watch, and passes a response on. Checks the permission again, because it may have changed since."""
        if not isinstance(watch, Watch):
            return watch
        assert watch.access is not None
        if not self._access_control.allows(watch.access):
            return self.refusal(DENIED)
        self._counters.watches += 1
        try:
            if watch.stream:
                return WatchStream(self._service, self._access_control, watch, work)
            return WatchPoll(self._service, self._access_control, watch, work)
        except EtcdError as error:
            return self.refusal(error)


def _is_local_read(request: KeysRequest) -> bool:
    operation = request.operation
    return type(operation) is Watch or (type(operation) is Get and not operation.quorum)


def _reply_when_written(audit: AuditLog, work: Work, reply: Reply, response: Response | LargeResponse | Watch) -> None:
    """A client that leaves while its response waits for the audit log has got no result, and is counted so."""
    tally = work.tally
    if type(tally) is RequestTally:
        reply = partial(_reply_with_status, tally, tally.error_status, time.monotonic(), work, reply)
        tally.error_status = NO_RESULT
    audit.when_written(partial(reply, response))


def _reply_with_status(
    tally: RequestTally, status: int, since: float, work: Work, reply: Reply, response: Response | LargeResponse | Watch
) -> None:
    tally.seconds += time.monotonic() - since
    if tally.seconds <= PATIENCE_SECONDS or not work.share.has_hung_up:
        tally.error_status = status
    reply(response)


def _without_old_values(result: Any) -> Any:
    """The result of a write without the key's old value."""
    if type(result) is EtcdError and result.code == COMPARE_FAILED:
        return EtcdError(COMPARE_FAILED, index=result.index)
    if type(result) is Event and result.prev_node is not None and result.prev_node.value:
        return Event(result.action, result.node, result.prev_node.with_value(""), result.store_index)
    return result
