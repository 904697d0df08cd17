"""Locks, elections, leases, counters and queues for blocking code. A thread refreshes the held key."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from functools import partial
from types import TracebackType
from typing import Self, TypeVar

from etcdpy.base.daemon_threads import start_thread
from etcdpy.client.blocking.connections import Connections, Interrupted
from etcdpy.client.errors import ClientClosed, EtcdError, LeaseLost
from etcdpy.client.flow import now, seconds_of
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.holding import BaseHeld, Claim
from etcdpy.client.recipes.keeping import Keeping, acquire_seconds
from etcdpy.client.recipes.lock import Lock
from etcdpy.client.signals import is_from_signal_handler

Kept = TypeVar("Kept", bound=Keeping)


class _Thread:
    """Identifies a thread or greenlet. It is stored in a thread-local, so it is freed when the thread exits."""

    def done(self) -> bool:
        return False


class Held(BaseHeld[Kept]):
    """A context manager that holds a key and renews it until the block exits.

    It is reusable, and threads can share it: only one at a time enters the block. A child process forked inside the
    block neither holds nor removes the key.
    """

    def __init__(self, connections: Connections, make: Callable[[], Kept]) -> None:
        super().__init__(make)
        self._connections = connections
        self._local = threading.local()
        self._ended = threading.Event()
        """Set when the renewals of the latest key stop."""

    def _caller(self) -> _Thread:
        thread: _Thread = self._local.__dict__.setdefault("thread", _Thread())
        return thread

    def __enter__(self) -> Self:
        self._acquire(None, is_block=True)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None) -> None:
        try:
            self._release(None)
        except (LeaseLost, ClientClosed):
            if error is None:
                raise

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock or lease is lost.

        Returns:
            True as soon as `held` is false, which is final. False if it is still held after `timeout` seconds.
        """
        deadline = now() + seconds_of("timeout", timeout)
        keeping, ended = self._keeping, self._ended
        while self._keeping is keeping and self.held:
            if now() >= deadline:
                return False
            ended.wait(keeping.seconds_to_next_check(deadline))
        return True

    def _acquire(self, seconds: float | None, is_block: bool = False) -> None:
        """Raises TimeoutError after these seconds, or without them after the lock's own `wait`."""
        holding, is_first = self._holding, threading.Event()
        claim = Claim(self._make(), self._caller(), is_first.set, seconds, is_block)
        try:
            holding.enqueue(claim)
            while (wait := holding.seconds_to_wait(claim)) is not None:
                is_first.wait(wait)
            self._begin(claim)
        except BaseException:
            holding.leave(claim)
            raise
        holding.acquired(claim)

    def _release(self, caller: _Thread | None) -> bool:
        """Returns False if this process has nothing to release."""
        if (claim := self._holding.release(caller)) is None:
            return False
        try:
            self._end(claim.keeping)
        finally:
            self._holding.leave(claim)
        return True

    def _begin(self, claim: Claim[Kept]) -> None:
        keeping, self._ended = claim.keeping, threading.Event()
        keeping.on_disowned = self._ended.set
        candidates = self._connections.candidates
        candidates.add(keeping)
        try:
            self._connections.run(self._holding.begin(claim))
            candidates.require_open()
        except BaseException as error:
            if not isinstance(error, Exception) or is_from_signal_handler(error):  # such as Ctrl-C
                with contextlib.suppress(EtcdError):
                    self._end(keeping)
            keeping.disown()
            candidates.forget(keeping)
            raise
        start_thread(f"etcdpy keeps {keeping.key}", partial(self._keep, keeping, self._ended))

    def _end(self, keeping: Kept) -> None:
        try:
            self._connections.run(keeping.end())
        except LeaseLost:
            self._connections.candidates.forget(keeping)
            raise
        self._connections.candidates.forget(keeping)

    def _keep(self, keeping: Kept, ended: threading.Event) -> None:
        with contextlib.suppress(Interrupted, ClientClosed):
            self._connections.run(keeping.keep(), ended)
            ended.set()
            if self._connections.run(keeping.discard()):
                self._connections.candidates.forget(keeping)


class Acquirable(Held[Kept]):
    """The methods of `threading.Lock`, for code that can't use one block."""

    def acquire(self, blocking: bool = True, timeout: float | None = -1) -> bool:
        """Acquire the lock. A lost lock can be acquired again without calling `release`.

        Args:
            blocking: If false, do not wait for another holder.
            timeout: The maximum wait in seconds. By default, the lock's `wait` applies.

        Returns:
            True if the lock was acquired. False if it was not free within `timeout`, or immediately with
            `blocking=False`.

        Raises:
            TimeoutError: Neither argument was given, and the lock's `wait` has elapsed.
        """
        seconds = acquire_seconds(blocking, timeout)
        try:
            self._acquire(seconds)
        except TimeoutError as error:
            if seconds is None or is_from_signal_handler(error):
                raise
            return False
        return True

    def release(self) -> None:
        """Release the lock. Any thread may call this.

        Raises:
            RuntimeError: The lock is not acquired.
            LeaseLost: The lock was lost before the release.
        """
        if not self._release(self._caller()):
            raise RuntimeError(f"{self._keeping.key} can't be released, because it is not acquired")

    def locked(self) -> bool:
        """Return whether this object has been acquired and not yet released. Use `held` to detect a lost lock."""
        return self._holding.is_acquired


class HeldLock(Acquirable[Lock]):
    """A distributed lock, returned by `Client.lock` and `Client.election`.

    Example:
        with client.lock("/locks/report", ttl=10) as lock:
            print(lock.token)
    """

    @property
    def token(self) -> int:
        """The fencing token: a number larger than the token of any earlier holder."""
        return self._keeping.token


class Counter:
    """A distributed counter, returned by `Client.counter`."""

    def __init__(self, connections: Connections, flows: counter.Counter) -> None:
        self._run = connections.run
        self._flows = flows

    def add(self, n: int = 1) -> int:
        """Add `n` atomically, and return the new value.

        Raises:
            UnknownOutcome: The client could not determine whether the addition was applied.
        """
        return self._run(self._flows.add(n))

    def value(self) -> int:
        """Return the current value, which is 0 before the first addition."""
        return self._run(self._flows.value())


class Queue:
    """A distributed FIFO queue of strings, returned by `Client.queue`."""

    def __init__(self, connections: Connections, flows: queue.Queue) -> None:
        self._run = connections.run
        self._flows = flows

    def put(self, value: str) -> None:
        """Append a value to the queue."""
        self._run(self._flows.put(value))

    def get(self, wait: float | None = None) -> str:
        """Remove and return the oldest value, waiting if the queue is empty.

        Raises:
            TimeoutError: No value arrived within `wait` seconds.
        """
        return self._run(self._flows.get(wait))
