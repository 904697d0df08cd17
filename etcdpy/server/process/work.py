"""All that one call has under way: its jobs, its memory, its proposal and its task. They end when the call does."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from functools import partial
from traceback import walk_tb
from typing import Any, Final, Protocol, TypeVar

from cluster.errors import without_frames
from etcdpy.server.process.errors import WorkEnded
from etcdpy.server.process.memory import UNCOUNTED_BYTES, Pool, Reservation
from etcdpy.server.process.scheduler import LARGE, SMALL, TASK_SECONDS, Job, Share

T = TypeVar("T")

PATIENCE_SECONDS: Final = 0.1
"""In HTTP/1.1, a client that gives up looks like one that has only closed its sending side. Both get their response.
In the metrics, the client has given up if its call took longer than this."""


class Cancellable(Protocol):
    def cancel(self) -> object: ...


class Tally:
    """Counts one call in the metrics of its API. Only the end of the call shows what the client got: a write may
    succeed after its client's deadline, and a response may be cut off."""

    def count(self, failure: int) -> None:
        """Called once, with `Work.failure`."""
        raise NotImplementedError


class Work:
    """The transport creates it for a call, and calls `end` when the response is sent or the client has left."""

    def __init__(self, share: Share) -> None:
        self.share, self.method = share, share.method
        self.has_ended = False
        self.is_endless = False  # it may wait without a limit, as a watch or a lock does; so no stop waits for it
        self.on_endless: Callable[[], object] | None = None  # for the transport
        self.keeps_connection = False  # the stop needs its client's next request
        self.renews_leases = False  # the stop ends it last
        self.may_pause = False  # its client may stop reading for minutes, unless it holds room
        self.holds_room = False  # in a pool for which other calls wait
        self.tally: Tally | None = None
        self.failure = 0  # gRPC's status code, if the transport knows that the client gets no complete result
        self._pending: Cancellable | None = None  # most calls have one, and so need no list
        self._more_pending: list[Cancellable] | None = None
        self._reservations: list[Reservation] | None = None

    def name(self, method: str) -> None:
        """The CPU time from now on, and that of the call's jobs, is this method's."""
        self.method, share = method, self.share
        if method != share.method:
            share.records.switch(share.records.running)
            share.method = method

    def end(self) -> None:
        """May be called twice."""
        self.has_ended, self.on_endless = True, None
        tally, self.tally = self.tally, None
        if tally is not None:
            tally.count(self.failure)
        if self._reservations is not None:
            self._release_all()
        if self._pending is not None:
            first, more = self._pending, self._more_pending
            self._pending = self._more_pending = None
            first.cancel()
            for one in more or ():
                one.cancel()

    def fail(self, code: int) -> None:
        """Records what the client gets instead of a result. The first reason counts."""
        self.failure = self.failure or code

    def make_endless(self) -> None:
        """Call this before a wait without a limit. A half-closed client then counts as gone."""
        self.is_endless, on_endless, self.on_endless = True, self.on_endless, None
        if on_endless is not None:
            on_endless()

    @contextmanager
    def part(self) -> Iterator[Work]:
        """Work of the same client that ends with the block, and not with this call."""
        work = Work(self.share)
        try:
            yield work
        finally:
            work.end()

    def cancel_at_end(self, pending: Cancellable | None) -> None:
        if pending is None:
            return
        if self.has_ended:
            pending.cancel()
        elif self._pending is None:
            self._pending = pending
        elif self._more_pending is None:
            self._more_pending = [pending]
        else:
            self._more_pending.append(pending)

    # Time

    def start(self, steps: Iterator[object], done: Callable[[Any], object], kind: int = LARGE) -> None:
        """Takes the steps, now or later. `done` gets the value that they return, their exception, or `WorkEnded`."""
        _Steps(self, steps, done, kind).run()

    async def finish(self, steps: Generator[Any, None, T], kind: int = LARGE) -> T:
        """The same for coroutines."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        results: list[Any] = []
        job = _Steps(self, steps, partial(_deliver, results, future), kind)
        job.run()
        job.wakes_task = True  # unless it has ended already
        try:
            await future
        finally:
            job.is_wanted = False
        if isinstance(results[0], Exception):
            raise results.pop()  # its traceback keeps this frame, which must not keep it in turn
        value: T = results[0]
        return value

    async def in_turn(self, step: Callable[[], T], kind: int = SMALL) -> T:
        """For work that can't be divided."""
        return await self.finish(one_step(step), kind)

    async def turn(self) -> None:
        """For a loop whose rounds are cheap."""
        if not self.share.has_turn():
            await self.in_turn(bool)

    # Memory

    async def room_for_response(self, size: int) -> None:
        await self._room(self.share.memory.for_response(size), size)

    async def room_for_request(self, size: int) -> None:
        await self._room(self.share.memory.for_request(size), size)

    def make_lasting(self, size: int) -> bool:
        """Before a wait without a limit: gives up the room for the request, which has this size, and counts it among
        the lasting calls. Returns False if these have no room."""
        self._release_all()
        if size <= UNCOUNTED_BYTES or self.has_ended:
            return True
        reservation = self.share.memory.lasting.reserve_now(self.share, size)
        if reservation is not None:
            self._reservations = [reservation]
        return reservation is not None

    def _release_all(self) -> None:
        reservations, self._reservations, self.holds_room = self._reservations, None, False
        for reservation in reservations or ():
            on_granted = reservation.on_granted
            reservation.release()
            if on_granted is not None:
                on_granted()

    def wait_for_client(self, on_stalled: Callable[[], object] | None) -> None:
        """See `Reservation.wait_for_client`."""
        for reservation in self._reservations or ():
            reservation.wait_for_client(on_stalled)

    def some_data_moved(self) -> None:
        for reservation in self._reservations or ():
            reservation.some_data_moved()

    async def _room(self, pool: Pool, size: int) -> None:
        granted = asyncio.Event()
        if not self.reserve(pool, size, granted.set):
            await granted.wait()
        if self.has_ended:
            raise WorkEnded

    def reserve(self, pool: Pool, size: int, on_granted: Callable[[], object]) -> bool:
        """Returns whether there is room now. Otherwise `on_granted` is called later, also if the call ends."""
        if size <= UNCOUNTED_BYTES or self.has_ended:
            return True
        reservation = pool.reserve(self.share, size, on_granted)
        self._reservations, self.holds_room = [*(self._reservations or ()), reservation], True
        return reservation.is_granted


class _Steps(Job):
    def __init__(self, work: Work, steps: Iterator[object], done: Callable[[Any], object], kind: int) -> None:
        super().__init__(work.share, kind)
        self.is_wanted, self.method = True, work.method
        self.wakes_task = False
        self._work = work
        self._steps = steps
        self._done = done

    def step(self) -> bool:
        result: Any = None
        try:
            while self.is_wanted and not self._work.has_ended:
                _advance(self._steps)
                if not self.share.has_turn():
                    self.kind = LARGE
                    return True
            getattr(self._steps, "close", int)()
            result = WorkEnded()
        except StopIteration as end:
            result = end.value
        except Exception as failure:
            failure.__notes__ = [f"raised in {_places(failure)}"]
            result = without_frames(failure)
        if self.wakes_task:  # otherwise short steps wake thousands of tasks for the same iteration
            self.share.charge(TASK_SECONDS)
        self._done(result)
        return False


def _places(failure: Exception) -> str:
    """For the log, if it is a bug. A formatted traceback would be too slow for all refusals."""
    return ", ".join([f"{frame.f_code.co_filename}:{line}" for frame, line in walk_tb(failure.__traceback__)])


def _deliver(results: list[Any], future: asyncio.Future[None], result: Any) -> None:
    results.append(result)
    if not future.done():
        future.set_result(None)


def _advance(steps: Any) -> None:
    """Compiled, `next` would drop the value that a generator returns."""
    steps.__next__()


def one_step(step: Callable[[], T]) -> Generator[None, None, T]:
    yield from ()
    return step()


def resolve(future: asyncio.Future[Any], result: Any) -> None:
    """The task that waits for it may have been cancelled."""
    if not future.done():
        future.set_result(result)
