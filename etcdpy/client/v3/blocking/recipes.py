"""Leases, locks and the cache for blocking code. A thread keeps each of them."""

from __future__ import annotations

import inspect
import os
import threading
from functools import partial
from typing import Final, Self, TypeVar

from etcdpy.base.daemon_threads import start_thread
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.blocking.recipes import Acquirable, Held
from etcdpy.client.blocking.watch import Watch as Changes
from etcdpy.client.flow import seconds_of
from etcdpy.client.v3 import leases
from etcdpy.client.v3.cache import BaseCache, Copying, OnChange
from etcdpy.client.v3.locks import Lock
from etcdpy.client.v3.session import Session
from etcdpy.client.v3.transactions import Comparison
from etcdpy.client.v3.values import Data, Event, LeaseOrId, Resync

Kept = TypeVar("Kept", bound=leases.Lease)

JOIN_SECONDS: Final = 0.5
"""The end of a cache's block waits this long for its thread. One that is connecting to a silent member ends later."""


class Leases:
    """Manual lease management, available as `client.leases`. For automatic renewal, use `client.lease()`."""

    def __init__(self, session: Session, connections: Connections) -> None:
        self._session = session
        self._run = connections.run

    def grant(self, ttl: int) -> int:
        """Create a lease that expires after `ttl` seconds unless it is renewed. Returns the lease ID."""
        return self._run(leases.grant(self._session, ttl))

    def renew(self, id: LeaseOrId) -> int | None:
        """Renew a lease once. Returns the new TTL in seconds, or None if the lease no longer exists."""
        return self._run(leases.renew(self._session, id))

    def time_to_live(self, id: LeaseOrId) -> int | None:
        """Return the seconds until a lease expires, or None if the lease no longer exists."""
        return self._run(leases.time_to_live(self._session, id))

    def revoke(self, id: LeaseOrId) -> None:
        """Revoke a lease and delete its keys. Raises `LeaseLost` if the lease no longer exists."""
        self._run(leases.revoke(self._session, id))


class _Leased(Held[Kept]):
    @property
    def id(self) -> int:
        """The lease ID."""
        return self._keeping.id


class HeldLease(_Leased[leases.Lease]):
    """A lease that is kept alive inside its block, returned by `Client.lease`.

    Example:
        with client.lease(ttl=10) as lease:
            client.put("/workers/a", "ready", lease=lease)
    """


class HeldLock(_Leased[Lock], Acquirable[Lock]):
    """A distributed lock, returned by `Client.lock` and `Client.election`.

    Example:
        with client.lock("/locks/report") as lock:
            client.transaction(when=[lock.guard], then=[Put("/report", "done")])
    """

    @property
    def key(self) -> str:
        """The key that represents this client's claim on the lock."""
        return self._keeping.key

    @property
    def token(self) -> int:
        """The fencing token: a number larger than the token of any earlier holder."""
        return self._keeping.token

    @property
    def guard(self) -> Comparison:
        """A comparison for a transaction's `when` that is true only while this client holds the lock."""
        return self._keeping.guard


class Watch(Changes[Event | Resync]):
    """The result of `Client.watch`."""


class Cache(BaseCache):
    """A read-only, in-memory mapping from key to `Item`, returned by `Client.cache`.

    The cache keeps serving reads while the cluster is unreachable. Outside its block, reads raise `ClientClosed`.

    Example:
        with client.cache("/config/") as config:
            revision = client.put("/config/mode", "fast")
            config.wait_for(revision)
            print(config["/config/mode"].text)
    """

    _watch: Watch
    _thread: threading.Thread

    def __init__(self, session: Session, connections: Connections, prefix: Data, on_change: OnChange | None) -> None:
        if inspect.iscoroutinefunction(on_change):
            raise TypeError(f"on_change {on_change!r}: a coroutine function needs an AsyncClient")
        super().__init__(session, prefix, on_change)
        self._connections = connections
        self._changed = threading.Condition()
        self._fork_locks: dict[int, threading.RLock] = {}
        """One for each process, because a thread of the parent may have held its lock at the fork."""

    def __enter__(self) -> Self:
        self._begin(self._start_copying())
        return self

    def _take_over(self) -> None:
        with self._fork_locks.setdefault(os.getpid(), threading.RLock()):
            if self._is_inherited:
                self._begin(self._start_copying(inherits=True))

    def _begin(self, copying: Copying) -> None:
        self._changed = threading.Condition()
        self._watch = Watch(self._connections, copying)
        self._open()
        self._thread = start_thread(f"etcdpy caches {self._prefix!r}", partial(self._follow, self._watch, copying))

    def __exit__(self, *_: object) -> None:
        if self._process == os.getpid():
            self._stop(self._copying)
            self._watch.close()
            self._thread.join(JOIN_SECONDS)
        else:
            self._process = 0  # a forked child leaves the block, and has never used the cache

    def wait_for(self, revision: int, timeout: float | None = None) -> None:
        """Wait until the cache has applied the change with this revision.

        Raises:
            TimeoutError: The change did not arrive within `timeout` seconds.
        """
        seconds = min(seconds_of("timeout", timeout), threading.TIMEOUT_MAX)
        if self._has_reached(revision):
            return
        with self._changed:
            if not self._changed.wait_for(partial(self._has_reached, revision), seconds):
                raise self._timed_out(revision, timeout)

    def _follow(self, watch: Watch, copying: Copying) -> None:
        try:
            for change in watch:
                with self._logging_errors():
                    self._on_change(change)
        finally:
            self._stop(copying)

    def _notify(self) -> None:
        with self._changed:
            self._changed.notify_all()
