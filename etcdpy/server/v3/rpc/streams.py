"""The life of a stream: its admission, its counters, and its end when the member stops or has no leader."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator
from time import perf_counter
from typing import Any, Final, TypeAlias

from cluster.errors import without_frames
from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.admission.admission import Wait
from etcdpy.server.process.scheduler import SMALL
from etcdpy.server.process.work import Work
from etcdpy.server.v3.errors import NO_LEADER, ErrorKind, RequestError
from etcdpy.server.v3.rpc.call import Call, Session, Sink
from etcdpy.server.v3.rpc.counters import CANCELED, CODES, OK, MethodCounters

log = logging.getLogger(logger_name(__name__))

Opener: TypeAlias = Callable[[Call, Sink], Session]
"""Begins the session of an admitted call."""

INTERNAL_ERROR: Final = ErrorKind(CODES.index("Internal"), "etcdserver: internal error; see the member's log")

ELECTIONS_WITHOUT_LEADER: Final = 3
"""A stream with `hasleader` ends after this many election timeouts, as in etcd. It is expensive to begin again."""


class Streams:
    """All open streams of a member."""

    def __init__(self, has_lost_leader: Callable[[], bool], election_seconds: float) -> None:
        self._has_lost_leader = has_lost_leader
        self._election_seconds = election_seconds
        self._open: dict[_Stream, bool] = {}  # and whether it requires a leader
        self._timer: asyncio.TimerHandle | None = None
        self._without_leader = 0

    def open(self, call: Call, sink: Sink, counters: MethodCounters) -> _Stream:
        """The caller must begin it."""
        stream = _Stream(call.work, sink, counters, self._open.pop)
        self._open[stream] = call.requires_leader
        if call.requires_leader and self._timer is None:
            self._without_leader = 0
            self._timer = asyncio.get_running_loop().call_later(self._election_seconds, self._tick)
        return stream

    def finish_all(self, error: RequestError, keeps_renewals: bool) -> None:
        for stream in list(self._open):
            if not (keeps_renewals and stream.work.renews_leases):
                stream.finish(error)

    def _tick(self) -> None:
        self._without_leader = self._without_leader + 1 if self._has_lost_leader() else 0
        if self._without_leader >= ELECTIONS_WITHOUT_LEADER:
            for stream in [stream for stream, requires_leader in self._open.items() if requires_leader]:
                stream.finish(RequestError(NO_LEADER))
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(self._election_seconds, self._tick) if any(self._open.values()) else None


class _Stream:
    """A `Session` for the transport, and a `Sink` for the service. Requests wait here until the call is admitted."""

    def __init__(self, work: Work, sink: Sink, counters: MethodCounters, on_end: Callable[[_Stream], object]) -> None:
        counters.started += 1
        self.work = work
        self._sink = sink
        self._counters = counters
        self._on_end = on_end
        self._begun: float = perf_counter()
        self._session: Session | None = None
        self._early: deque[Fields] | None = None
        self._has_all_requests = False
        self._has_ended = False
        self._admission: asyncio.Task[None] | None = None
        self._wait: Wait | None = None

    def begin(self, admitted: Call, opener: Opener) -> None:
        self._session = opener(admitted, self)

    def begin_later(self, admit: Callable[[], Awaitable[Call]], opener: Opener, wait: Wait | None) -> None:
        self._early, self._wait = deque(), wait
        self._admission = run_for(self, self._begin(admit, opener))

    async def _begin(self, admit: Callable[[], Awaitable[Call]], opener: Opener) -> None:
        call = await admit()
        self._session, self._wait = opener(call, self), None
        await call.work.finish(self._pass_on_early_requests(self._session), SMALL)

    def _pass_on_early_requests(self, session: Session) -> Generator[None, None, None]:
        early = self._early
        while early and not self._has_ended:
            if len(early) == 1:  # before the last one, because the session may pause them again
                self.resume_requests()
            session.receive(early.popleft())
            if early:
                yield None
        self._early = None
        if self._has_all_requests:
            self.end_of_requests()

    # Session

    def receive(self, request: Fields) -> None:
        if self._has_ended:
            return
        self._counters.received += 1
        if self._early is not None:
            self._early.append(request)
            if self._wait is None or not self._wait.admission.charge(self._wait, request):
                self.pause_requests()  # not in the queue: a paused websocket would not notice that its client has left
        elif self._session is not None:
            self._session.receive(request)

    def end_of_requests(self) -> None:
        self._has_all_requests = True
        if self._early is None and self._session is not None and not self._has_ended:
            self._session.end_of_requests()

    def close(self) -> None:
        if not self._has_ended:
            self._end(self.work.failure or CANCELED)

    # Sink

    def send(self, response: Fields) -> None:
        if not self._has_ended:
            self._counters.sent += 1
            self._sink.send(response)

    @property
    def is_congested(self) -> bool:
        return self._sink.is_congested

    def drained(self) -> Awaitable[None]:
        return self._sink.drained()

    def finish(self, error: RequestError | None) -> None:
        if not self._has_ended:
            self._end(OK if error is None else error.kind.code)
            self._sink.finish(error)

    def pause_requests(self) -> None:
        self._sink.pause_requests()

    def resume_requests(self) -> None:
        if not self._has_ended:
            self._sink.resume_requests()

    def _end(self, code: int) -> None:
        self._has_ended = True
        self._counters.finished(code, perf_counter() - self._begun)
        self._on_end(self)
        if self._admission is not None:
            self._admission.cancel()
        session, self._session = self._session, None  # without this cycle, the garbage collector has no work
        if session is not None:
            session.close()


class ServerStream:
    """The session of a method with one request and many responses."""

    def __init__(self, serve: Callable[[Fields, Call, Sink], Awaitable[None]], call: Call, sink: Sink) -> None:
        self._serve = serve
        self._call = call
        self._sink = sink
        self._task: asyncio.Task[None] | None = None

    def receive(self, request: Fields) -> None:
        if self._task is None:
            self._task = run_for(self._sink, self._run(request))

    def end_of_requests(self) -> None:
        self.receive({})

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self, request: Fields) -> None:
        await self._serve(request, self._call, self._sink)
        self._sink.finish(None)


def run_for(sink: Sink, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Starts a task whose failure ends the stream. A task keeps its exception, also that of its cancellation, whose
    frames lead back to whoever keeps the task. So they are dropped."""

    def on_done(task: asyncio.Task[None]) -> None:
        try:
            task.result()
        except asyncio.CancelledError as cancellation:
            without_frames(cancellation)
        except RequestError as refusal:
            sink.finish(without_frames(refusal))
        except Exception as error:
            if not isinstance(error, ConnectionError):
                log.exception("unhandled exception in a stream")
            without_frames(error)
            sink.finish(RequestError(INTERNAL_ERROR))

    task = asyncio.get_running_loop().create_task(work)
    task.add_done_callback(on_done)
    return task
