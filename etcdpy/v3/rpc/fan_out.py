"""Gives the watch streams of a member their turns, in slices of a few milliseconds.

Watches with the same range, options and position get the same events. These are read once in each round, so the
transports also encode them once.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final

from etcdpy.v3.rpc.call import SharedEvents
from etcdpy.v3.store.store import Store
from etcdpy.v3.store.watcher import Watcher

SLICE_SECONDS: Final = 0.005


class Batch:
    """With these events, maybe none, a client knows everything up to `revision`."""

    __slots__ = ("events", "revision")

    def __init__(self, events: SharedEvents, revision: int) -> None:
        self.events = events
        self.revision = revision


class FanOut:
    """`events` is the number of events that were sent."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._round: deque[Callable[[], bool]] = deque()
        self._next_round: deque[Callable[[], bool]] = deque()
        self._batches: dict[tuple[bytes, bytes, int, bool, bool, bool], Batch] = {}
        self.events = 0

    def schedule(self, step: Callable[[], bool]) -> None:
        """Calls `step` in the next round, until it returns False."""
        if not self._round and not self._next_round:
            asyncio.get_running_loop().call_soon(self._run_slice)
        self._next_round.append(step)

    def read(self, watcher: Watcher) -> Batch:
        """The next events of a watch. Raises RequestError if compaction has overtaken it."""
        options = watcher.key, watcher.end, watcher.unread, watcher.prev_kv, watcher.no_put, watcher.no_delete
        batch = self._batches.get(options)
        if batch is None:
            read = self._store.read_events(watcher)
            batch = self._batches[options] = Batch(SharedEvents(read.events), read.revision)
        else:
            watcher.unread = batch.revision + 1 if batch.revision < self._store.revision else 0
        self.events += len(batch.events.events)
        return batch

    def _run_slice(self) -> None:
        if not self._round:
            self._round, self._next_round = self._next_round, self._round
        steps, end = self._round, perf_counter() + SLICE_SECONDS
        has_more = False
        try:
            while steps and perf_counter() < end:
                has_more = False
                try:
                    has_more = steps[0]()
                finally:  # a failed step must not stop all watches
                    if not has_more:
                        steps.popleft()
        finally:
            if not steps:
                self._batches.clear()
            if steps or self._next_round:
                asyncio.get_running_loop().call_soon(self._run_slice)
