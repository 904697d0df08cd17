"""A client has separate connections in each process and event loop. They end with their loop."""

from __future__ import annotations

import asyncio
import os
import socket
from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from typing import Generic, Protocol, TypeVar
from weakref import WeakKeyDictionary

from etcdpy.client.aio.removals import finish_removals
from etcdpy.client.aio.timeouts import Timeouts
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.errors import ClientClosed
from etcdpy.client.flow import now
from etcdpy.client.http import Postponed


class Closable(Protocol):
    def close(self) -> None: ...


class Pool:
    """The connections in the running loop, and the queue of the requests above a limit."""

    def __init__(self, slots: int) -> None:
        self.loop = asyncio.get_running_loop()
        self.sockets: WeakKeyDictionary[Closable, socket.socket] = WeakKeyDictionary()
        self.free_slots = slots
        self._queue: deque[asyncio.Future[None]] = deque()
        self._granted: set[asyncio.Future[None]] = set()
        self.timeouts = Timeouts(self.loop)
        self._process = os.getpid()
        self._is_ending = False
        self._lifetime = self._live()
        with suppress(StopIteration):
            self._lifetime.asend(None).send(None)

    async def _live(self) -> AsyncGenerator[None, None]:
        """A loop has no hook for its end, but `asyncio.run` closes all asynchronous generators."""
        try:
            yield
        finally:
            if self._process == os.getpid():
                try:
                    if not self._is_ending and self.loop is asyncio._get_running_loop():
                        self._is_ending = True
                        await finish_removals()
                finally:
                    self._close_connections()

    def _close_connections(self) -> None:
        for connection, plain in [*self.sockets.items()]:
            (plain if self.loop.is_closed() else connection).close()

    def close(self) -> None:
        """Any thread may call this."""
        if self.loop.is_running() and self.loop is not asyncio._get_running_loop():
            with suppress(RuntimeError):  # it has just ended
                self.loop.call_soon_threadsafe(self.close)
            return
        self._close_connections()
        if not self._is_ending:
            self._is_ending = True
            with suppress(StopIteration):
                self._lifetime.aclose().send(None)

    async def await_slot(self, endpoint: Endpoint, deadline: float) -> None:
        """Raises Postponed at the deadline, and if the member has failed meanwhile."""
        began, turn = now(), self.loop.create_future()
        self._queue.append(turn)
        try:
            await self.timeouts.wait(turn, deadline - began)
            if turn not in self._granted or endpoint.failed_at > began or now() >= deadline:
                raise Postponed
        except BaseException:
            if turn in self._granted:
                self.release_slot()
            raise
        finally:
            self._granted.discard(turn)

    def release_slot(self) -> None:
        while self._queue:
            if not (turn := self._queue.popleft()).done():
                self._granted.add(turn)
                turn.set_result(None)
                return
        self.free_slots += 1


P = TypeVar("P", bound=Pool)


class Pools(Generic[P]):
    """Those of a parent process stay untouched. Even their finalizers would change the selector that it shares."""

    def __init__(self, make: Callable[[], P]) -> None:
        self._make = make
        self._pools: dict[tuple[int, asyncio.AbstractEventLoop], P] = {}
        self._is_closed = False

    def here(self) -> P:
        """Raises ClientClosed."""
        if self._is_closed:
            raise ClientClosed("this client is closed")
        home = os.getpid(), asyncio.get_running_loop()
        pool = self._pools.get(home)
        if pool is None:
            self._remove_ended()
            pool = self._pools[home] = self._make()
        return pool

    def close(self) -> None:
        self._is_closed = True
        self._remove_ended()

    def _remove_ended(self) -> None:
        for process, loop in self._pools.copy():
            has_ended = process == os.getpid() and (self._is_closed or loop.is_closed())
            if has_ended and (pool := self._pools.pop((process, loop), None)):
                pool.close()
