"""Frees the memory of compacted revisions. Each member does this by itself, in steps of less than a millisecond.

It waits for the reads that have begun before the compaction, and a short time for watches. Then it saves the events
that these have not read yet.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any, Final, TypeAlias

from etcdpy.server.v3.store.store import Store

TRIMMED_AT_ONCE: Final = 200

WATCH_GRACE_NS: Final = 2_000_000_000

StartSteps: TypeAlias = Callable[[Iterator[None], Callable[[Any], object]], None]
"""Takes the steps between other work, and calls the function after the last one."""


class Trimming:
    """The caller calls `check` at each tick."""

    def __init__(self, store: Store, now_ns: Callable[[], int], start_steps: StartSteps) -> None:
        self._store = store
        self._now_ns = now_ns
        self._start_steps = start_steps
        self._is_running = False
        self._target = 0
        """The compacted revision up to which memory is freed now, or as soon as nobody needs it."""
        self._grace_ends_ns = 0

    def check(self) -> None:
        store = self._store
        store.watches.forget_shared()
        if self._is_running or store.is_trimmed(store.keys.compacted):
            return
        now_ns = self._now_ns()
        if store.is_trimmed(self._target):
            self._target, self._grace_ends_ns = store.keys.compacted, now_ns + WATCH_GRACE_NS
        is_watched = now_ns < self._grace_ends_ns and store.watches.need_history(store.keys, self._target)
        if not is_watched and store.may_trim(self._target):
            self._is_running = True
            self._start_steps(self._steps(), self._ended)

    def catch_up(self) -> None:
        """For a member that applies its log at the start, without ticks. It frees the memory at once."""
        store = self._store
        revision = store.keys.compacted
        if self._is_running or store.watches.count:
            return
        while not store.is_trimmed(revision) and store.may_trim(revision) and store.trim(TRIMMED_AT_ONCE):
            pass

    def _steps(self) -> Iterator[None]:
        """A snapshot may replace the keys between two steps. Then the next tick begins again."""
        store, keys, begun = self._store, self._store.keys, time.monotonic()
        saving = store.watches.save_unread(keys, self._target)
        while store.keys is keys and next(saving, True) is None:
            yield None
        while store.keys is keys and store.may_trim(self._target) and store.trim(TRIMMED_AT_ONCE, self._target):
            yield None
        if store.keys is keys and store.is_trimmed(self._target):
            store.counters.compactions.observe((time.monotonic() - begun) * 1000)
            store.counters.compacted_at = time.time()

    def _ended(self, failure: Exception | None) -> None:
        self._is_running = False
        if failure is not None:
            raise failure
