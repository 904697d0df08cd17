"""Locks, elections, leases, counters and queues for blocking code. A thread refreshes the held key."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable
from functools import partial
from types import TracebackType
from typing import Generic, Self, TypeVar

from etcdpy.base.daemon_threads import start_thread
from etcdpy.client.blocking.connections import Connections, Interrupted
from etcdpy.client.errors import ClientClosed, EtcdError, LeaseLost
from etcdpy.client.flow import now
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.keeping import Keeping, acquire_seconds
from etcdpy.client.recipes.lock import Lock
from etcdpy.client.signals import is_from_signal_handler

Kept = TypeVar("Kept", bound=Keeping)


class Held(Generic[Kept]):
    """A context manager. The client holds the key inside its block. It can be used again, and threads can share it:
    only one at a time is inside. A child that is forked inside the block doesn't hold the key, and leaves it alone."""

    def __init__(self, connections: Connections, make: Callable[[], Kept]) -> None:
        self._connections = connections
        self._make = make
        self._keeping = make()
        self._turn = threading.Lock()
        self._inside = 0
        """The id of the process that has the turn."""
        self._holder = 0
        """The same, but only from when it has got the key until it begins to release it."""
        self._ended = threading.Event()

    @property
    def held(self) -> bool:
        """False as soon as another client may hold it."""
        return self._keeping.held

    def __enter__(self) -> Self:
        self._acquire(None)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None) -> None:
        try:
            self._release()
        except (LeaseLost, ClientClosed):
            if error is None:
                raise

    def _acquire(self, seconds: float | None) -> None:
        """Raises TimeoutError after these seconds, or without them after the lock's own `wait`."""
        if self._inside not in (0, os.getpid()):  # the parent ends its turn only in its own memory
            self._turn, self._inside = threading.Lock(), 0
        keeping, began = self._make(), now()
        wait = keeping.wait if seconds is None else seconds
        if not self._turn.acquire(timeout=-1 if wait is None else min(max(wait, 0.0), threading.TIMEOUT_MAX)):
            raise TimeoutError(f"{self._keeping.key} is held by another thread, and was not free within {wait} s")
        self._inside = os.getpid()
        try:
            if seconds is not None:
                keeping.wait_until(began + seconds)
            self._begin(keeping)
        except BaseException:
            self._end_turn()
            raise
        self._holder = os.getpid()

    def _release(self) -> bool:
        """Returns False if this process has nothing to release."""
        holder, self._holder = self._holder, 0
        if holder != os.getpid():
            return False
        self._ended.set()
        try:
            self._end()
        finally:
            self._end_turn()
        return True

    def _end_turn(self) -> None:
        self._inside = 0
        self._turn.release()

    def _begin(self, keeping: Kept) -> None:
        self._keeping, self._ended = keeping, threading.Event()
        self._keeping.on_disowned = self._ended.set
        candidates = self._connections.candidates
        candidates.add(self._keeping)
        try:
            self._connections.run(self._keeping.begin())
            candidates.require_open()
        except BaseException as error:
            if not isinstance(error, Exception) or is_from_signal_handler(error):  # such as Ctrl-C
                with contextlib.suppress(EtcdError):
                    self._end()
            self._keeping.disown()
            candidates.forget(self._keeping)
            raise
        start_thread(f"etcdpy keeps {self._keeping.key}", partial(self._keep, self._keeping, self._ended))

    def _end(self) -> None:
        try:
            self._connections.run(self._keeping.end())
        except LeaseLost:
            self._connections.candidates.forget(self._keeping)
            raise
        self._connections.candidates.forget(self._keeping)

    def _keep(self, keeping: Kept, ended: threading.Event) -> None:
        with contextlib.suppress(Interrupted, ClientClosed):
            self._connections.run(keeping.keep(), ended)


class Acquirable(Held[Kept]):
    """The methods of `threading.Lock`, for code that can't use one block."""

    def acquire(self, blocking: bool = True, timeout: float | None = -1) -> bool:
        """Returns True with the lock. Returns False if it is not free within `timeout` seconds, or at once with
        `blocking=False`. Without these, it waits as `with` does, and raises TimeoutError after the lock's `wait`."""
        seconds = acquire_seconds(blocking, timeout)
        try:
            self._acquire(seconds)
        except TimeoutError as error:
            if seconds is None or is_from_signal_handler(error):
                raise
            return False
        return True

    def release(self) -> None:
        """Any thread may call it. Raises RuntimeError unless the lock was acquired, and LeaseLost if it was lost."""
        if not self._release():
            raise RuntimeError(f"{self._keeping.key} can't be released, because it is not acquired")

    def locked(self) -> bool:
        """Whether this object was acquired, and not yet released. Only `held` tells that the lock isn't lost."""
        return self._holder == os.getpid()


class HeldLock(Acquirable[Lock]):
    @property
    def token(self) -> int:
        """A number that is larger than those of all earlier holders."""
        return self._keeping.token


class Counter:
    def __init__(self, connections: Connections, flows: counter.Counter) -> None:
        self._run = connections.run
        self._flows = flows

    def add(self, n: int = 1) -> int:
        """Returns the sum after this addition."""
        return self._run(self._flows.add(n))

    def value(self) -> int:
        return self._run(self._flows.value())


class Queue:
    def __init__(self, connections: Connections, flows: queue.Queue) -> None:
        self._run = connections.run
        self._flows = flows

    def put(self, value: str) -> None:
        self._run(self._flows.put(value))

    def get(self, wait: float | None = None) -> str:
        """Takes the oldest value. Waits for one, at most `wait` seconds; then it raises TimeoutError."""
        return self._run(self._flows.get(wait))
