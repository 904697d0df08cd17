"""Shares the event loop among the clients. All work whose cost a client chooses runs here, in steps.

Each iteration of the event loop has one budget of time. While some is left and nobody waits, work runs at once, so a
small call needs no task and no queue. Otherwise it becomes a `Job`. Raft is no job: it runs between two budgets.

A client is a connection, and has a `Share`. Clients take turns by deadlines, and the longer a client's steps usually
take, the later is its deadline. For example, 300 connections read large ranges in steps of 1 ms. Each is due 8 x 300 x
1 ms = 2.4 s after its last step, and gets the next one after 0.3 s. Another client's puts take 0.05 ms, so each is due
after 120 ms, and overtakes them all. Nobody starves, because every deadline comes. A proxy has many clients behind one
connection, so a share takes its small jobs, its large jobs and its socket in turns.

Two rules cover steps that take longer than expected. While deadlines are missed, every other step belongs to the client
that came last. And a long step, such as decoding a transaction of 2,000 operations, is followed by a pause in which
only new arrivals are served: a small request needs several iterations, and would wait for a long step in each.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush
from time import monotonic
from typing import Final
from weakref import WeakKeyDictionary

from etcdpy.process.memory import Memory

log = logging.getLogger(__name__)

BUDGET_SECONDS = 0.003
STEP_SECONDS: Final = 0.001
"""A step should end after this time."""
STRETCH: Final = 8
"""A client is due after this many rounds of all waiting clients, if their steps were as long as its own."""
REMEMBERED_STEPS: Final = 8
LONG_STEP_SECONDS: Final = 0.008
MAX_PAUSE_SECONDS: Final = 0.02
TASK_SECONDS: Final = 0.0002
"""About what a small call costs in a task of its own."""

# The kinds of jobs.
SOCKET: Final = 0
SMALL: Final = 1
LARGE: Final = 2
LIVE: Final = 3
"""Events for watches that are up to date. They come first, for up to half of the budget."""


class Job:
    """Work in steps. It may be started again after its last one."""

    def __init__(self, share: Share, kind: int) -> None:
        self.share = share
        self.kind = kind
        self.is_queued = False

    def step(self) -> bool:
        """Does some work, and more while `share.has_turn()`. Returns whether any is left."""
        raise NotImplementedError

    def run(self) -> None:
        """Begins at once if there is time."""
        if not self.is_queued and (not self.share.has_turn() or self.step()):
            self.schedule()

    def schedule(self) -> None:
        """Begins later. This is safe in the middle of a change."""
        if not self.is_queued:
            self.is_queued = True
            self.share.add(self)


class Turn(Job):
    """The job of a socket. Its steps call a function, which returns True if it wants another."""

    def __init__(self, share: Share, work: Callable[[], bool | None]) -> None:
        super().__init__(share, SOCKET)
        self._work: Callable[[], bool | None] | None = work

    def step(self) -> bool:
        return self._work is not None and bool(self._work())

    def close(self) -> None:
        """Drops the function, which refers back to the connection."""
        self._work = None


class Share:
    """What one connection gets of the event loop, and of the `memory`. Create it in the running event loop."""

    def __init__(self) -> None:
        self._scheduler = _scheduler_of(asyncio.get_running_loop())
        self._live: _Jobs | None = None
        self._other: _Jobs | None = None
        self.memory = self._scheduler.memory

    def has_turn(self) -> bool:
        """Whether to work now. Otherwise the work must become a job, or return from its step."""
        return self._scheduler.has_time()

    def charge(self, seconds: float) -> None:
        """Counts work that this step causes elsewhere, such as in a task that it wakes."""
        self._scheduler.charge(seconds)

    def add(self, job: Job) -> None:
        scheduler = self._scheduler
        if job.kind == LIVE:
            self._live = self._live or _Jobs(scheduler.live, 1)
            self._live.add(job, 0)
        else:
            self._other = self._other or _Jobs(scheduler.other, 3)
            self._other.add(job, job.kind)
        scheduler.wake()


class _Jobs:
    """The jobs of one client in one lane, with a queue for each kind. `seconds` is the usual time of its steps."""

    def __init__(self, lane: _Lane, kinds: int) -> None:
        self.seconds = STEP_SECONDS / 8
        self.count = 0
        self.is_in_lane = False
        self.ticket = 0  # of its place in the lane, or 0 during its step
        self._lane = lane
        self._queues: list[deque[Job]] = [deque() for _ in range(kinds)]
        self._last = 0
        self._steps = 0
        self._usual_steps = 0  # in a row

    def add(self, job: Job, kind: int) -> None:
        self._queues[kind].append(job)
        self.count += 1
        if not self.is_in_lane:
            self.is_in_lane = True
            self._lane.enter(self, monotonic())

    def served(self, seconds: float, now: float) -> None:
        """One long step among many short ones doesn't count: the process may have waited for a core."""
        is_long = seconds > 4 * self.seconds
        if not is_long or self._usual_steps < REMEMBERED_STEPS:
            self._steps = min(self._steps + 1, REMEMBERED_STEPS)
            self.seconds += (seconds - self.seconds) / self._steps
        self._usual_steps = 0 if is_long else self._usual_steps + 1
        self.is_in_lane = self.count > 0
        if self.is_in_lane:
            self._lane.push(self, now)

    def take(self) -> Job:
        while True:
            self._last = (self._last + 1) % len(self._queues)
            if self._queues[self._last]:
                self.count -= 1
                return self._queues[self._last].popleft()


class _Lane:
    """The `count` clients that have jobs: by their deadlines, and the last arrivals with short steps by their time. A
    place whose ticket is no longer that of its client is skipped."""

    def __init__(self) -> None:
        self.count = 0
        self._by_deadline: list[tuple[float, int, _Jobs]] = []
        self._arrivals: deque[tuple[float, int, _Jobs]] = deque(maxlen=1000)
        self._tickets = 0
        self._takes_last = False

    def enter(self, jobs: _Jobs, now: float) -> None:
        self.push(jobs, now)
        if jobs.seconds < STEP_SECONDS / 2:
            self._arrivals.append((now, jobs.ticket, jobs))

    def push(self, jobs: _Jobs, now: float) -> None:
        """If deadlines have passed, time counts from the first of them, or nobody could overtake."""
        heap = self._by_deadline
        self.count += 1
        self._tickets += 1
        jobs.ticket = self._tickets
        begin = min(now, heap[0][0]) if heap else now
        heappush(heap, (begin + STRETCH * self.count * jobs.seconds, jobs.ticket, jobs))

    def take(self, now: float) -> _Jobs | None:
        heap = self._by_deadline
        self._takes_last = not self._takes_last and self.count > 0 and heap[0][0] < now
        jobs = self.take_last(0.0) if self._takes_last else None
        while jobs is None and self.count:
            _, ticket, first = heappop(heap)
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
        if not self.count:
            self._by_deadline.clear()
            self._arrivals.clear()
        return jobs


class _Scheduler:
    def __init__(self) -> None:
        self.live = _Lane()
        self.other = _Lane()
        self.memory = Memory()
        self._has_budget = False  # then `_next_iteration` is due
        self._is_in_step = False
        self._budget_ends = 0.0
        self._turn_ends = 0.0  # work that is no job may begin until then
        self._charged = 0.0
        self._pause_begins = 0.0
        self._pause_ends = 0.0

    def has_time(self) -> bool:
        now: float = monotonic()
        if not self._has_budget:
            self._has_budget = True
            self._turn_ends = now + BUDGET_SECONDS
            asyncio.get_running_loop().call_soon(self._next_iteration)
        return now < self._turn_ends

    def charge(self, seconds: float) -> None:
        self._turn_ends -= seconds
        self._budget_ends -= seconds
        self._charged += seconds

    def wake(self) -> None:
        """Nobody overtakes the jobs."""
        if not self._has_budget:
            self._has_budget = True
            asyncio.get_running_loop().call_soon(self._next_iteration)
        if not self._is_in_step:
            self._turn_ends = 0.0

    def _next_iteration(self) -> None:
        if not self.live.count and not self.other.count:
            self._has_budget = False
            return
        self._budget_ends = monotonic() + BUDGET_SECONDS
        self._is_in_step = True
        steps = self._serve(self.live, BUDGET_SECONDS / 2) + self._serve(self.other, 0.0)
        if monotonic() < self._budget_ends:
            self._serve(self.live, 0.0)
        self._is_in_step = False
        loop = asyncio.get_running_loop()
        is_done = not self.live.count and not self.other.count
        self._turn_ends = self._budget_ends if is_done else 0.0
        if is_done:
            loop.call_soon(self._next_iteration)
        elif steps:
            loop.call_soon(loop.call_soon, self._next_iteration)  # first the tasks that messages of peers will wake
        else:
            loop.call_later(STEP_SECONDS, self._next_iteration)

    def _serve(self, lane: _Lane, spared_seconds: float) -> int:
        """Outside a pause, it takes at least one step, so that no lane starves. Returns their number."""
        now: float = monotonic()
        steps = 0
        while True:
            is_paused = now < self._pause_ends and lane is self.other
            jobs = lane.take_last(self._pause_begins) if is_paused else lane.take(now)
            if jobs is None:
                return steps
            self._turn_ends, self._charged = now + STEP_SECONDS, 0.0
            _step(jobs.take())
            begun, now, steps = now, monotonic(), steps + 1
            jobs.served(now - begun + self._charged, now)
            if now - begun > LONG_STEP_SECONDS and not is_paused and lane is self.other:
                self._pause_begins, self._pause_ends = now, now + min((now - begun) / 3, MAX_PAUSE_SECONDS)
            if now >= self._budget_ends - spared_seconds:
                return steps


def _step(job: Job) -> None:
    job.is_queued = False
    try:
        if job.step():
            job.schedule()
    except Exception:  # a bug in one job must not stop all others
        log.exception("unhandled exception in a job")


_SCHEDULERS: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, _Scheduler]] = WeakKeyDictionary()


def _scheduler_of(loop: asyncio.AbstractEventLoop) -> _Scheduler:
    scheduler = _SCHEDULERS.get(loop)
    if scheduler is None:
        scheduler = _SCHEDULERS[loop] = _Scheduler()
    return scheduler
