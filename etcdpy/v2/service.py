"""Executes requests for keys, without HTTP: reads come from the store, and writes go through the log.

The functions use callbacks, so that a request needs neither a task nor a future. A callback gets a result or an
exception. It is called exactly once, and possibly before the function returns.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from typing import Any

from etcdpy.cluster_service import Node
from etcdpy.quota import Quota
from etcdpy.v2.commands import Command, Get, Watch
from etcdpy.v2.errors import EtcdError
from etcdpy.v2.quota import refusal
from etcdpy.v2.store.event import Event
from etcdpy.v2.store.store import Store
from etcdpy.v2.store.watcher import Watcher

log = logging.getLogger(__name__)

Done = Callable[[Any], None]
"""Receives an `Event`, an `EtcdError`, or another exception, after which it is unknown whether the request
succeeded."""


class Service:
    def __init__(self, node: Node, store: Store, quota: Quota | None = None) -> None:
        self.node = node
        self.store = store
        self._quota = quota or Quota(lambda: store.bytes, sys.maxsize)
        self._listings = 0
        """The number of recursive reads that were executed with `quorum`."""
        self._listings_waiting = 0
        self._listing: tuple[Get, Event] | None = None
        """The last of these reads with its answer. It is kept while other recursive reads wait."""
        self.cluster_id = f"{node.membership.cluster_id:x}"

    def write(self, command: Command, done: Done) -> None:
        """Replicates the command. `done` gets its result as soon as this member has applied it."""
        if not self._quota.has_space() and (error := refusal(self.store, command)):
            done(error)
        else:
            self.node.propose(command, done)

    def read(self, get: Get, done: Done) -> None:
        """Executes a read: immediately from this member's data, or linearizable with `quorum`."""
        if get.quorum and get.recursive:
            self._list(get, done)
        elif get.quorum:
            self.node.read_index(lambda failure: done(failure if failure is not None else self.read_now(get)))
        else:
            done(self.read_now(get))

    def _list(self, get: Get, done: Done) -> None:
        """Reads a directory with everything below it. If a member fails, a thousand clients may read the same large
        directory at once. They share one answer, because it is encoded only once. Otherwise, this member would be too
        busy to send heartbeats."""
        listings_before = self._listings
        self._listings_waiting += 1

        def confirmed(failure: Exception | None) -> None:
            self._listings_waiting -= 1
            if failure is not None:
                done(failure)
            elif (shared := self._listing) and self._is_current(shared, get, listings_before):
                self.store.stats.succeeded("gets")
                done(shared[1])
            else:
                result = self.read_now(get)
                self._listings += 1
                self._listing = (get, result) if isinstance(result, Event) else None
                done(result)
            if not self._listings_waiting:
                self._listing = None

        self.node.read_index(confirmed)

    def _is_current(self, listing: tuple[Get, Event], get: Get, listings_before: int) -> bool:
        """Whether this is also the right answer to a request that came after the given number of listings. The store
        must be the same. TTLs change without it, so the answer must be newer than the request."""
        return listing[0] == get and listing[1].store_index == self.store.index and self._listings > listings_before

    def read_now(self, get: Get) -> Event | Exception:
        """Reads this member's data, which may be old."""
        try:
            now_ns = self.store.stopped_ns or self.node.now_ns()
            event = self.store.get(get.path, get.recursive, get.sorted, now_ns)
        except EtcdError as refusal:
            self.store.stats.failed("gets")
            return refusal
        except Exception as unexpected:  # the node calls this function, and an exception would stop it
            log.exception("read failed")
            return unexpected
        self.store.stats.succeeded("gets")
        return event

    def watch(self, watch: Watch, on_event: Callable[[Event], object], on_closed: Callable[[], object]) -> Watcher:
        """Returns a paused watcher (see `etcdpy/v2/store/watcher.py`). Raises `EtcdError` 401."""
        return self.store.watch(watch.path, watch.recursive, watch.stream, watch.since, on_event, on_closed)
