"""Shares the event loop among the clients. All work whose cost a client chooses runs here, in steps.

Each iteration of the event loop has one budget of time. While some is left and nobody waits, work runs at once, so a
small call needs no task and no queue. Otherwise it becomes a `Job`. Raft is no job: it runs between two budgets.

Live events, small jobs and large jobs each have a lane with a part of the budget. So a small request never waits for
more than one step of a large read, however many there are.

A client is a connection, and has a `Share`. In a lane, three choices of the next client get equal time:
- the one whose requests have been cheapest. So a quiet client overtakes 300 that send transactions without a pause;
- the one that has waited longest. So nobody starves;
- in a crowd, the one that came last. So a new connection, whose cost nobody knows, overtakes a burst.

One write can wake thousands of watches. So in the lane for live events, clients with short steps only stand in line.

A long step, such as decoding a transaction of 2,000 operations, is followed by a pause in which only new arrivals are
served. A small request needs several iterations, and would otherwise wait for a long step in each.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from time import monotonic, thread_time
from typing import Final
from weakref import WeakKeyDictionary

from cluster.tls.certificate import common_name
from etcdpy.base.moved import logger_name
from etcdpy.server.process.memory import Memory
from etcdpy.server.process.record import Record, Records

log = logging.getLogger(logger_name(__name__))

BUDGET_SECONDS = 0.005
STEP_SECONDS: Final = 0.001
"""A step should end after this time."""
REMEMBERED_STEPS: Final = 8
CROWD: Final = 32
UNKNOWN_SECONDS: Final = 0.0007
"""What the first request of a connection is expected to cost."""
LONG_STEP_SECONDS: Final = 0.008
MAX_PAUSE_SECONDS: Final = 0.02
TASK_SECONDS: Final = 0.0002
"""About what a small call costs in a task of its own."""
HALF_CLOSED_SECONDS = 1.0

# The lanes, in their order.
LIVE: Final = 0
"""Events for watches that are up to date."""
SMALL: Final = 1
LARGE: Final = 2


class Job:
    """Work in steps. It may be started again after its last one. `kind` is its lane.

    A proxy has many clients behind one connection. So the jobs of its socket take turns with all other jobs together.
    """

    def __init__(self, share: Share, kind: int, is_of_socket: bool = False) -> None:
        self.share = share
        self.kind = kind
        self.is_of_socket = is_of_socket
        self.is_queued = False
        self.method = "" if is_of_socket else share.method

    def step(self) -> bool:
        """Does some work, and more while `share.has_turn()`. Returns whether any is left."""
        raise NotImplementedError

    def fail(self) -> None:
        """A step has raised an exception. A job that can't end its call with an error ends the connection."""
        if self.share.transport is not None:
            self.share.transport.abort()

    def run(self, has_turn: bool = False) -> None:
        """Begins at once if there is time."""
        share = self.share
        before = share.records.switch(share)
        share.method = self.method or share.method
        try:
            if not self.is_queued and (not (has_turn or share.has_turn()) or self.step()):
                self.schedule()
        except Exception:  # a bug in one job must not stop all others
            log.exception("unhandled exception in a job")
            asyncio.get_running_loop().call_soon(self.fail)
        share.records.switch(before)

    def schedule(self) -> None:
        """Begins later. This is safe in the middle of a change."""
        if not self.is_queued:
            self.is_queued = True
            self.share.add(self)


class Turn(Job):
    """The job of a socket. Its steps call a function, which returns True if it wants another."""

    def __init__(self, share: Share, work: Callable[[], bool | None]) -> None:
        super().__init__(share, SMALL, True)
        self._work: Callable[[], bool | None] | None = work

    def step(self) -> bool:
        return self._work is not None and bool(self._work())

    def close(self) -> None:
        """Drops the function, which refers back to the connection."""
        self._work = None


class _Wakeup(Job):
    def __init__(self, share: Share, resume: Callable[[], object]) -> None:
        super().__init__(share, SMALL)
        self._resume = resume

    def step(self) -> bool:
        self.share.charge(TASK_SECONDS)
        self._resume()
        return False


class Share(Record):
    """A connection's record, with its part of the event loop and of memory. Create it in the running event loop."""

    def __init__(self) -> None:
        super().__init__()
        self.transport: asyncio.Transport | None = None
        self.common_name: str | None = None  # in its verified certificate
        self.has_tls = self.is_loopback = False
        self._scheduler = _scheduler_of(asyncio.get_running_loop())
        self._jobs: list[_Jobs | None] = [None, None, None]
        self.memory, self.records = self._scheduler.memory, self._scheduler.records
        self.recent_requests = self._counted_bytes = 0  # requests that arrive together count as one
        self.request_seconds = UNKNOWN_SECONDS  # their time in the lane for small jobs
        self._hung_up_at = 0.0

    def connect(self, transport: asyncio.Transport, close: Callable[[], object], is_client: bool = True) -> None:
        if is_client:
            self.records.open.add(self)
        peer, own, certificate = [transport.get_extra_info(name) for name in ("peername", "sockname", "peercert")]
        self.transport, self.close = transport, close
        self.address = str(peer[0]) if isinstance(peer, tuple) else ""
        self.common_name = (common_name(certificate) or None) if isinstance(certificate, dict) and certificate else None
        self.has_tls = transport.get_extra_info("sslcontext") is not None
        self.is_loopback = isinstance(own, tuple) and (own[0] == "::1" or own[0].startswith(("127.", "::ffff:127.")))

    def disconnect(self) -> None:
        """Without reference cycles, the connection's memory is free at once."""
        self.transport, self.close = None, bool
        if self in self.records.open:
            self.records.open.remove(self)
            for on_closed in self.records.on_closed:
                on_closed(self)

    def hang_up(self) -> None:
        """The client has closed its sending side. Only a write would show whether it still waits for a response."""
        self._hung_up_at = monotonic()

    @property
    def has_hung_up(self) -> bool:
        return self._hung_up_at > 0.0

    @property
    def seems_gone(self) -> bool:
        return self._hung_up_at > 0.0 and monotonic() - self._hung_up_at >= HALF_CLOSED_SECONDS

    def count_request(self) -> None:
        self.requests += 1
        self.recent_requests += int(self.bytes_in > self._counted_bytes)
        self._counted_bytes = self.bytes_in
        if self.recent_requests == 2 * REMEMBERED_STEPS:
            self.recent_requests, self.request_seconds = REMEMBERED_STEPS, self.request_seconds / 2

    def has_turn(self) -> bool:
        """Whether to work now. Otherwise the work must become a job, or return from its step."""
        scheduler = self._scheduler
        now: float = monotonic()
        if not scheduler.has_budget:
            scheduler.wake()
            scheduler.turn_ends = now + BUDGET_SECONDS
        if now >= scheduler.turn_ends:
            self.throttle("cpu")
        return now < scheduler.turn_ends

    def wake(self, resume: Callable[[], object]) -> None:
        """Calls `resume` in this client's turn, which may be now. It is for a call that has waited for the same thing
        as thousands of others, such as a login. It counts as a task, because `resume` may only wake one."""
        _Wakeup(self, resume).run()

    def charge(self, seconds: float) -> None:
        """Counts work that this step causes elsewhere, such as in a task that it wakes."""
        self._scheduler.charge(seconds)
        self.methods[self.method] = self.methods.get(self.method, 0.0) + seconds

    def add(self, job: Job) -> None:
        jobs = self._jobs[job.kind]
        if jobs is None:
            jobs = self._jobs[job.kind] = _Jobs(self._scheduler.lanes[job.kind])
        jobs.add(job)
        self._scheduler.wake()


class _Jobs:
    """The jobs of one client in one lane. `seconds` is the usual CPU time of its steps."""

    def __init__(self, lane: _Lane) -> None:
        self.seconds = STEP_SECONDS / 8
        self.ticket = 0  # of its place in the lane, or 0 during its step
        self._lane = lane
        self._is_in_lane = False
        self._next: Job | None = None  # most clients have one job, and need no queue
        self._queued = 0
        self._of_socket: deque[Job] = deque()
        self._others: deque[Job] = deque()
        self._has_served_socket = False
        self._steps = 0

    def add(self, job: Job) -> None:
        if self._is_in_lane:
            (self._of_socket if job.is_of_socket else self._others).append(job)
            self._queued += 1
        else:
            self._next, self._is_in_lane = job, True
            self._lane.enter(self, self._expected_seconds(job))

    def take(self) -> Job:
        if self._next is not None:
            job, self._next = self._next, None
            return job
        self._queued -= 1
        self._has_served_socket = bool(self._of_socket) and not (self._has_served_socket and self._others)
        return (self._of_socket if self._has_served_socket else self._others).popleft()

    def served(self, job: Job, seconds: float) -> None:
        if self._lane.kind == SMALL:
            job.share.request_seconds += seconds
        self._steps = min(self._steps + 1, REMEMBERED_STEPS)
        self.seconds += (seconds - self.seconds) / self._steps
        self._is_in_lane = self._queued > 0
        if self._is_in_lane:
            self._lane.push(self, self._expected_seconds(job))

    def _expected_seconds(self, job: Job) -> float:
        """Large jobs simply take turns."""
        if self._lane.kind == SMALL:
            return max(self.seconds, job.share.request_seconds / max(job.share.recent_requests, 1))
        return self.seconds if self._lane.kind == LIVE else 0.0


class _Lane:
    """The `count` clients that have jobs, in three orders. A place whose ticket is no longer that of its client is
    skipped."""

    def __init__(self, kind: int) -> None:
        self.kind = kind
        self.count = 0
        self._by_cost: list[tuple[float, int, _Jobs]] = []
        self._by_age: deque[tuple[float, int, _Jobs]] = deque()
        self._arrivals: deque[tuple[float, int, _Jobs]] = deque(maxlen=1000)  # with short steps, and their times
        self._line: deque[_Jobs] = deque()  # these have no other place
        self.taken_from_line = 0
        self._tickets = 0
        self.spent = [0.0, 0.0, 0.0]  # the time of each order: by cost, by arrival, by age

    def enter(self, jobs: _Jobs, seconds: float) -> None:
        if self.kind == LIVE and seconds < STEP_SECONDS / 4:
            self.count += 1
            self._line.append(jobs)
            return
        self.push(jobs, seconds)
        if jobs.seconds < STEP_SECONDS:
            self._arrivals.append((monotonic(), jobs.ticket, jobs))

    def push(self, jobs: _Jobs, seconds: float) -> None:
        if max(len(self._by_cost), len(self._by_age)) > 4 * self.count + CROWD:
            self._by_cost = [place for place in self._by_age if place[1] == place[2].ticket]
            self._by_age = deque(self._by_cost)
            heapify(self._by_cost)
        self.count += 1
        self._tickets += 1
        jobs.ticket = self._tickets
        place = seconds, jobs.ticket, jobs
        heappush(self._by_cost, place)
        self._by_age.append(place)

    def take(self, order: int) -> _Jobs | None:
        if self._line and (self.taken_from_line < CROWD or len(self._line) == self.count):
            self.taken_from_line += 1
            self.count -= 1
            first_in_line: _Jobs = self._line.popleft()
            return first_in_line
        self.taken_from_line = 0
        jobs = self.take_last(0.0) if order == 1 and self.count > CROWD else None
        while jobs is None and self.count:
            _, ticket, first = self._by_age.popleft() if order == 2 else heappop(self._by_cost)
            jobs = self._remove(first, ticket)
        return jobs

    def take_last(self, arrived_since: float) -> _Jobs | None:
        jobs = None
        while jobs is None and self._arrivals and self._arrivals[-1][0] >= arrived_since:
            _, ticket, last = self._arrivals.pop()
            jobs = self._remove(last, ticket)
        return jobs

    def _remove(self, jobs: _Jobs, ticket: int) -> _Jobs | None:
        if jobs.ticket != ticket:
            return None
        jobs.ticket = 0
        self.count -= 1
        if self.count == len(self._line):
            self._by_cost.clear()
            self._by_age.clear()
            self._arrivals.clear()
        return jobs


class _Scheduler:
    def __init__(self) -> None:
        self.lanes = [_Lane(LIVE), _Lane(SMALL), _Lane(LARGE)]
        self.memory, self.records = Memory(), Records()
        self.has_budget = False  # then `_next_iteration` is due
        self._is_in_step = self._is_paused = False
        self._budget_ends = 0.0
        self.turn_ends = 0.0  # work that is no job may begin until then
        self._charged = 0.0
        self._pause_begins = 0.0
        self._pause_ends = 0.0

    def charge(self, seconds: float) -> None:
        self.turn_ends -= seconds
        self._budget_ends -= seconds
        self._charged += seconds

    def wake(self) -> None:
        """Nobody overtakes the jobs."""
        if not self.has_budget:
            self.has_budget = True
            asyncio.get_running_loop().call_soon(self._next_iteration)
        if not self._is_in_step:
            self.turn_ends = 0.0

    @property
    def _has_jobs(self) -> bool:
        for lane in self.lanes:  # noqa: SIM110 - a loop is faster than a generator
            if lane.count:
                return True
        return False

    def _next_iteration(self) -> None:
        """The first two lanes may each use half of the budget that is left. What the others leave goes round again."""
        if not self._has_jobs:
            self.has_budget = False
            return
        self._budget_ends = monotonic() + BUDGET_SECONDS
        self._is_in_step = True
        self._is_paused = monotonic() < self._pause_ends  # only now, or one lane's long steps would starve the next
        steps = 0
        for kind in (LIVE, SMALL, LARGE):
            steps += self._serve(kind, 0.0 if kind == LARGE else (self._budget_ends - monotonic()) / 2)
        for kind in (SMALL, LIVE):
            if monotonic() < self._budget_ends:
                self._serve(kind, 0.0)
        self._is_in_step = False
        loop = asyncio.get_running_loop()
        self.turn_ends = 0.0 if self._has_jobs else self._budget_ends
        if not self._has_jobs:
            loop.call_soon(self._next_iteration)
        elif steps:
            loop.call_soon(loop.call_soon, self._next_iteration)  # first the tasks that messages of peers will wake
        else:
            loop.call_later(STEP_SECONDS, self._next_iteration)

    def _serve(self, kind: int, spared_seconds: float) -> int:
        """Outside a pause, it takes at least one step, so that no lane starves. Returns their number."""
        lane, steps, is_paused = self.lanes[kind], 0, self._is_paused and kind != LIVE
        if not lane.count:
            return 0
        now: float = monotonic()
        used: float = thread_time()
        while True:
            order = lane.spent.index(min(lane.spent))
            jobs = lane.take_last(self._pause_begins) if is_paused else lane.take(order)
            if jobs is None:
                return steps
            self.turn_ends, self._charged = now + STEP_SECONDS, 0.0
            job = jobs.take()
            job.is_queued = False
            job.run(True)
            begun, now, steps = now, monotonic(), steps + 1
            seconds = now - begun
            if seconds > STEP_SECONDS / 4:  # the process may have waited for a core, and that is no client's fault
                seconds = min(seconds, max(thread_time() - used, 0.0))
            used += seconds
            jobs.served(job, seconds + self._charged)
            lane.spent[order] += 0.0 if lane.taken_from_line else min(seconds + self._charged, BUDGET_SECONDS)
            if seconds > LONG_STEP_SECONDS and not is_paused and kind != LIVE:
                self._pause_begins, self._pause_ends = now, now + min(seconds / 3, MAX_PAUSE_SECONDS)
            if now >= self._budget_ends - spared_seconds:
                return steps


_SCHEDULERS: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, _Scheduler]] = WeakKeyDictionary()


def _scheduler_of(loop: asyncio.AbstractEventLoop) -> _Scheduler:
    scheduler = _SCHEDULERS.get(loop)
    if scheduler is None:
        scheduler = _SCHEDULERS[loop] = _Scheduler()
    return scheduler
