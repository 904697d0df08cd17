"""The only way from a transport to a service. Admission, the audit log and the counters are here, once for all
transports (etcd 3.5, v3rpc/interceptor.go).

A call is admitted in this order: the cluster's version, the rule for learners, `hasleader`, a ReadIndex, and the user.
The ReadIndex makes sure that a member that is behind doesn't decide by users and roles that have changed since.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from time import perf_counter
from typing import Any, Final, TypeAlias

from etcdpy.v3.commands import Operation
from etcdpy.v3.errors import LEARNER_REFUSES, NO_LEADER, ONLY_V2_ROOT, UNAVAILABLE, ErrorKind, RequestError
from etcdpy.v3.rpc import methods
from etcdpy.v3.rpc.access import Access
from etcdpy.v3.rpc.audit import Audit
from etcdpy.v3.rpc.call import Call, Session, Sink
from etcdpy.v3.rpc.counters import CANCELED, OK, SLOW_SECONDS, Counters, MethodCounters
from etcdpy.v3.rpc.kv import Done, Keys, is_read
from etcdpy.v3.rpc.kv_requests import KEY_METHODS, command_of
from etcdpy.v3.rpc.methods import Method, Who
from etcdpy.v3.rpc.streams import INTERNAL_ERROR, Opener, Streams
from etcdpy.v3.schema.kinds import Fields
from etcdpy.v3.service import Service

log = logging.getLogger(__name__)

Handler: TypeAlias = Callable[[Fields, Call], Awaitable[Fields]]
"""Executes an admitted request. Raises RequestError."""

STOPPED: Final = ErrorKind(UNAVAILABLE, "etcdserver: server stopped")

CATCH_UP_SECONDS: Final = 1.0
"""A local method waits at most this long for a ReadIndex that would only make its result newer."""


class Dispatch:
    def __init__(
        self,
        service: Service,
        access: Access,
        keys: Keys,
        handlers: Mapping[Method, Handler],
        openers: Mapping[Method, Opener],
        audit: Audit | None,
        election_seconds: float,
    ) -> None:
        """`handlers` are for unary methods, and `openers` for streams."""
        self._service = service
        self._node = service.cluster.node
        self._access = access
        self._keys = keys
        self._handlers = handlers
        self._openers = openers
        self._audit = audit
        self._streams = Streams(self._has_leader, election_seconds)
        self._tasks: dict[asyncio.Task[Any], bool] = {}  # and whether it waits
        self._has_caught_up = False
        self._is_stopped = False
        self.counters = Counters()

    def header(self, revision: int = 0) -> Fields:
        return self._service.header(revision)

    @property
    def term(self) -> int:
        return self._node.term

    def has_small_result(self, command: Operation) -> bool:
        return self._keys.has_small_result(command)

    def kv(self, method: Method, command: Operation, serializable: bool, call: Call, done: Done) -> None:
        """Executes a request for keys. Calls `done` once, now or later, with the store's result or a RequestError."""
        reads = is_read(command)
        finish = _KeyCall(self.counters, method, command, reads, done).finish
        if not self._service.is_capable or (self._audit is not None and not reads):
            self._start(self._kv_in_task(method, command, serializable, call, finish), False)
            return
        refusal = self._refusal(call, serializable and method is methods.RANGE)
        if refusal is None:
            self._keys.execute(command, serializable, call, finish)
        else:
            finish(refusal)

    def unary(self, method: Method, request: Fields, call: Call, done: Done) -> Callable[[], object] | None:
        """Calls `done` once, with the response or a RequestError. For the `KEY_METHODS`, the response is the store's
        result. A method that waits returns a function that cancels it, and then `done` is not called."""
        if method in KEY_METHODS:
            try:
                command, serializable = command_of(method, request)
            except RequestError as refusal:
                self.refused(method, refusal.kind.code)
                done(refusal)
            else:
                self.kv(method, command, serializable, call, done)
            return None
        counters, begun = self.counters.methods[method], perf_counter()
        counters.started += 1

        def finish(task: asyncio.Task[Any]) -> None:
            if task.cancelled() and not self._is_stopped:
                counters.finished(CANCELED, perf_counter() - begun)
                return
            result = RequestError(STOPPED) if task.cancelled() else task.result()
            seconds = perf_counter() - begun
            counters.finished(result.kind.code if isinstance(result, RequestError) else OK, seconds)
            if seconds > SLOW_SECONDS and not method.waits:
                self.counters.add_slow(seconds, method, request, result)
            done(result)

        task = self._start(self._unary_in_task(method, request, call), method.waits)
        task.add_done_callback(finish)
        return task.cancel if method.waits else None

    def open(self, method: Method, call: Call, sink: Sink) -> Session:
        """Begins a stream. The transport must close the session in the end."""
        admit = partial(self._admit, method, call)
        counters = self.counters.methods[method]
        return self._streams.open(admit, self._openers[method], call.requires_leader, sink, counters)

    def refused(self, method: Method, code: int) -> None:
        """Counts a call that the transport has refused, because of its size or its encoding."""
        counters = self.counters.methods[method]
        counters.started += 1
        counters.finished(code, 0.0)

    def refuse_early(self, method: Method, call: Call) -> None:
        """Raises RequestError if the client has no chance, so that the transport need not read its request."""
        is_anonymous = call.token is None and call.common_name is None
        if is_anonymous and method.who is not Who.ANYONE and self._audit is None and self._access.is_restricted():
            raise RequestError(ONLY_V2_ROOT)

    def stop(self) -> None:
        """Ends all streams and all calls that wait, so that their clients go to another member."""
        self._is_stopped = True
        self._streams.finish_all(RequestError(STOPPED))
        for task, waits in list(self._tasks.items()):
            if waits:
                task.cancel()

    # Admission

    def _has_leader(self) -> bool:
        return self._node.status.lead != 0

    def _refusal(self, call: Call, on_learners: bool) -> RequestError | None:
        if not on_learners and self._service.is_learner:
            return RequestError(LEARNER_REFUSES)
        if call.requires_leader and not self._has_leader():
            return RequestError(NO_LEADER)
        return None

    async def _admit(self, method: Method, call: Call) -> Call:
        """Returns the call for the service, which must begin at once. Raises RequestError."""
        verified = await self._prepare(method, call, False)
        self._access.authorize(method.who, verified)
        return verified

    async def _prepare(self, method: Method, call: Call, is_linearizable: bool) -> Call:
        """All steps of the admission but the last."""
        if self._is_stopped and (method.waits or method.streams_responses):
            raise RequestError(STOPPED)
        if method.needs_version:
            await self._service.check_version()
        refusal = self._refusal(call, method.on_learners)
        if refusal is not None:
            raise refusal
        if is_linearizable or not method.is_local:
            await self._service.confirm()
        elif method is methods.SNAPSHOT:
            await self._catch_up(None)
        elif call.token is not None and not self._access.name_of(call) and self._has_leader():
            await self._catch_up(CATCH_UP_SECONDS)
        if self._service.is_learner and not self._has_caught_up:
            # A member that has just joined knows the other members before it knows the users.
            if self._has_leader():
                await self._catch_up(None)
            if not self._has_caught_up:
                raise RequestError(NO_LEADER)
        return call if method.who is Who.ANYONE else await self._access.verified(call)

    async def _catch_up(self, seconds: float | None) -> None:
        """With None, it waits as long as any request. Without a majority, this member's own state decides."""
        with suppress(RequestError, TimeoutError):
            await asyncio.wait_for(self._service.confirm(), seconds)
            self._has_caught_up = True

    # Calls with a task

    def _start(self, work: Any, waits: bool) -> asyncio.Task[Any]:
        task: asyncio.Task[Any] = asyncio.get_running_loop().create_task(work)
        self._tasks[task] = waits
        task.add_done_callback(self._tasks.pop)
        return task

    async def _kv_in_task(self, method: Method, command: Operation, serializable: bool, call: Call, done: Done) -> None:
        """For the audit log, which needs the user's name before the change, and for the moments after a start."""
        try:
            await self._service.check_version()
            refusal = self._refusal(call, serializable and method is methods.RANGE)
            if refusal is not None:
                raise refusal
        except RequestError as error:
            done(error)
            return
        user = self._access.name_of(await self._access.verified(call))

        def finish(result: Any) -> None:
            if not is_read(command):
                self._add_to_audit_log(method, command, result, user, call)
            done(result)

        self._keys.execute(command, serializable, call, finish)

    async def _unary_in_task(self, method: Method, request: Fields, call: Call) -> Fields | RequestError:
        user = ""
        result: Fields | RequestError
        try:
            verified = await self._prepare(method, call, bool(request.get("linearizable")))
            user = self._access.name_of(verified)  # first, because the change may end the token
            self._access.authorize(method.who, verified)
            result = await self._handlers[method](request, verified)
        except RequestError as refusal:
            result = refusal
        except Exception:
            log.exception("unhandled exception in a request", extra={"fields": {"method": method.path}})
            result = RequestError(INTERNAL_ERROR)
        if method.changes and (method is not methods.ALARM or request.get("action")):
            self._add_to_audit_log(method, request, result, user, call)
        return result

    def _add_to_audit_log(self, method: Method, request: Any, result: Any, user: str, call: Call) -> None:
        if self._audit is None:
            return
        if isinstance(result, RequestError):
            self._audit.failed(method, request, result, user, call.address)
        else:
            self._audit.changed(method, request, result, user, call.address)


class _KeyCall:
    """Counts one request for keys."""

    __slots__ = ("_all", "_begun", "_command", "_done", "_method", "_own", "_reads")

    def __init__(self, counters: Counters, method: Method, command: Operation, reads: bool, done: Done) -> None:
        own: MethodCounters = counters.methods[method]
        own.started += 1
        self._all = counters
        self._own = own
        self._method = method
        self._command: Any = command
        self._reads = reads
        self._done = done
        self._begun: float = perf_counter()

    def finish(self, result: Any) -> None:
        seconds: float = perf_counter() - self._begun
        if isinstance(result, RequestError):
            self._own.finished(result.kind.code, seconds)
        else:
            self._own.finished(OK, seconds)
            (self._all.reads if self._reads else self._all.writes).observe(seconds)
        if seconds > SLOW_SECONDS:
            self._all.add_slow(seconds, self._method, self._command, result)
        self._done(result)
