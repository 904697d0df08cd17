"""The only way from a transport to a service. Admission (`admission.py`), the audit log and the counters are here, once
for all transports (etcd 3.5, v3rpc/interceptor.go)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final, TypeAlias

from cluster.errors import without_frames
from etcdpy.base.moved import logger_name
from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Method, Who
from etcdpy.server.admission.admission import Admission, Wait
from etcdpy.server.process.audit_log import AuditLog
from etcdpy.server.process.scheduler import TASK_SECONDS
from etcdpy.server.process.work import Work
from etcdpy.server.v3.commands import Operation
from etcdpy.server.v3.errors import ONLY_V2_ROOT, RequestError
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.admission import STOPPED, Checks
from etcdpy.server.v3.rpc.audit import AUDIT_BLOCKED, add_lines
from etcdpy.server.v3.rpc.call import Call, Session, Sink
from etcdpy.server.v3.rpc.counters import Counters, UnaryTally
from etcdpy.server.v3.rpc.kv import Done, KeyRequest, Keys
from etcdpy.server.v3.rpc.kv_requests import KEY_METHODS, command_of
from etcdpy.server.v3.rpc.streams import INTERNAL_ERROR, Opener, Streams
from etcdpy.server.v3.service import Service

log = logging.getLogger(logger_name(__name__))

Handler: TypeAlias = Callable[[Fields, Call], Awaitable[Fields]]
"""Executes an admitted request. Raises RequestError."""

_ADMINISTRATION: Final = ("/etcdserverpb.Cluster/", "/etcdserverpb.Maintenance/")
_WRITES: Final = frozenset(one for one in methods.METHODS if one.changes and not one.path.startswith(_ADMINISTRATION))
"""Their calls count as proposals. The node itself counts the changes of members."""


class Dispatch:
    def __init__(
        self,
        service: Service,
        access: Access,
        admission: Admission,
        keys: Keys,
        handlers: Mapping[Method, Handler],
        openers: Mapping[Method, Opener],
        election_seconds: float,
    ) -> None:
        """`handlers` are for unary methods, and `openers` for streams."""
        self._service = service
        self.node, self.header = service.cluster.node, service.header
        self._access = access
        self._admission = admission
        self._checks = Checks(service, access, admission)
        self.policy = access.policy
        self._keys = keys
        self._handlers = handlers
        self._openers = openers
        self._audit = admission.audit
        self._streams = Streams(self._checks.has_lost_leader, election_seconds)
        self._tasks: dict[asyncio.Task[Any], Work] = {}
        self._waiting: dict[asyncio.Task[Any], _UnaryCall] = {}  # those that wait as a lock does
        self.counters = Counters()

    def kv(self, method: Method, command: Operation, serializable: bool, call: Call, done: Done) -> None:
        """Executes a request for keys. Calls `done` once, now or later, with the store's result or a RequestError."""
        request = _KeyCall(self._keys, command, serializable, call, done, self.counters, method)
        wait = None if self._admission.is_open else self._checks.enter(method, call, command)
        if wait is not None or not self._service.is_capable or (self._audit is not None and not request.reads):
            self._start(self._kv_in_task(method, request, wait), call)
            return
        refusal = self._checks.refusal(call, serializable and method is methods.RANGE)
        if refusal is None:
            self._keys.attempt(request)
        else:
            request.end(refusal)

    def unary(self, method: Method, request: Fields, call: Call, done: Done) -> None:
        """Calls `done` once, with the response or a RequestError. For the `KEY_METHODS`, the response is the store's
        result. If the call's work ends before, `done` may not be called. Only an admitted change goes on then,
        for the audit log."""
        if method in KEY_METHODS:
            try:
                command, serializable = command_of(method, request)
            except RequestError as refusal:
                self.refused(method, refusal.kind.code)
                done(without_frames(refusal))
            else:
                self.kv(method, command, serializable, call, done)
            return
        unary = _UnaryCall(method, request, call, done, self.counters, self._admission)
        if method.waits:
            call.work.make_endless()
        wait = None if self._admission.is_open else self._checks.enter(method, call, request)
        audit = self._audit if method.changes and (method is not methods.ALARM or request.get("action")) else None
        execute = partial(self._unary_in_task, method, request, call, unary, wait, audit)
        running = execute() if audit is None else audit.run(execute, RequestError(AUDIT_BLOCKED))
        task = unary.task = self._start(running, call)
        if method.waits:
            self._waiting[task] = unary
            task.add_done_callback(self._waiting.pop)
        task.add_done_callback(unary.finish)
        call.work.cancel_at_end(unary)

    def open(self, method: Method, call: Call, sink: Sink) -> Session:
        """Begins a stream. The transport must close the session in the end. The gateway passes all requests of a body
        at once, so it needs the task that delivers them in steps."""
        call.work.renews_leases = method is methods.LEASE_KEEP_ALIVE
        stream = self._streams.open(call, sink, self.counters.methods[method])
        admitted = None if call.is_gateway else self._checks.admit_at_once(method, call)
        if admitted is not None:
            stream.begin(admitted, self._openers[method])
        else:
            call.work.share.charge(TASK_SECONDS)
            wait = None if self._admission.is_open else self._checks.enter(method, call, {})
            stream.begin_later(partial(self._checks.admit, method, call, wait), self._openers[method], wait)
        return stream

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

    def stop(self, keeps_renewals: bool = False) -> None:
        """Ends all streams and all calls that wait, so that their clients go to another member."""
        self._admission.stop()
        self._streams.finish_all(RequestError(STOPPED), keeps_renewals)
        for unary in list(self._waiting.values()):
            unary.work.is_endless = False  # so the stop waits for its error
            unary.cancel()

    def open_calls(self) -> list[Work]:
        """Those with a task, which may outlast its connection: that of a lock takes its key out of the queue after the
        client has left."""
        return list(self._tasks.values())

    # Calls with a task

    def _start(self, coroutine: Any, call: Call) -> asyncio.Task[Any]:
        call.work.share.charge(TASK_SECONDS)
        task: asyncio.Task[Any] = asyncio.get_running_loop().create_task(coroutine)
        self._tasks[task] = call.work
        task.add_done_callback(self._tasks.pop)
        return task

    async def _kv_in_task(self, method: Method, request: KeyRequest, wait: Wait | None) -> None:
        """For the audit log, which needs the user's name before the change, and for the moments after a start."""
        command, serializable, call = request.command, request.serializable, request.call
        try:
            await self._checks.passed(method, call, wait, serializable and method is methods.RANGE)
            user = self._access.name_of(await self._access.verified(call))
            audit = None if request.reads else self._audit
            respond = request.end if audit is None else audit.wrap(request.end)
            if respond is None:
                raise RequestError(AUDIT_BLOCKED)
        except RequestError as error:
            request.end(without_frames(error))
            return

        def finish(result: Any) -> None:
            if audit is not None:
                add_lines(audit, method, command, result, user, call.address)
            respond(result)

        self._keys.execute(command, serializable, call, finish)

    async def _unary_in_task(
        self, method: Method, request: Fields, call: Call, unary: _UnaryCall, wait: Wait | None, audit: AuditLog | None
    ) -> Fields | RequestError:
        user = ""
        result: Fields | RequestError
        try:
            verified = await self._checks.prepare(method, call, wait, bool(request.get("linearizable")))
            if method.changes and not method.waits:
                unary.task = None
            user = self._access.name_of(verified)  # first, because the change may end the token
            self._access.authorize(method.who, verified)
            result = await self._handlers[method](request, verified)
        except RequestError as refusal:
            result = without_frames(refusal)
        except Exception:
            log.exception("unhandled exception in a request", extra={"fields": {"method": method.path}})
            result = RequestError(INTERNAL_ERROR)
        if audit is not None:
            add_lines(audit, method, request, result, user, call.address)
        return result


class _UnaryCall:
    """A request with a task, which is counted. The end of the call cancels `task`, unless that is None by then."""

    def __init__(
        self, method: Method, request: Fields, call: Call, done: Done, counters: Counters, admission: Admission
    ) -> None:
        self.task: asyncio.Task[Any] | None = None
        self._method, self._request, self.work, self._done = method, request, call.work, done
        self._admission = admission
        self._tally = UnaryTally(counters, method, call.work, method in _WRITES, None)

    def finish(self, task: asyncio.Task[Any]) -> None:
        if task.cancelled() and not self._admission.is_stopping:
            return
        result = RequestError(STOPPED) if task.cancelled() else task.result()
        self._tally.set_result(self._request, result)
        if self._method.waits:
            self.work.is_endless = False  # a stop must not cut off the news that the client has the lock
        self._done(result)

    def cancel(self) -> None:
        """Only the first call has an effect: a second cancellation would keep a lock from deleting its key."""
        task, self.task = self.task, None
        if task is not None:
            task.cancel()


class _KeyCall(KeyRequest):
    """A client's request for keys, which is counted."""

    def __init__(
        self,
        keys: Keys,
        command: Operation,
        serializable: bool,
        call: Call,
        done: Done,
        counters: Counters,
        method: Method,
    ) -> None:
        super().__init__(keys, command, serializable, call, done)
        latencies = counters.reads if self.reads else counters.writes
        self._tally = UnaryTally(counters, method, call.work, not self.reads, latencies)

    def end(self, result: Any) -> None:
        self._tally.set_result(self.command, result)
        self._done(result)
