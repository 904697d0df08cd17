"""The v3 keys of a process. Each `Registration` and each registrar has a `Publication`. Those with the same TTL, whose
clients have the same settings, share a writer: one thread, one connection and one lease.

The writer has a blocking client of its own, also in a program with asyncio. The others reach it only through a
`SimpleQueue`, so a signal handler may remove the keys."""

from __future__ import annotations

import contextlib
import logging
import os
import random
import threading
from collections.abc import Callable, Iterable, Iterator
from queue import Empty, SimpleQueue
from typing import Final

from etcdpy.base.daemon_threads import start_thread
from etcdpy.client.derived import AnyClient, settings_of, v2_client_like, v3_client_like
from etcdpy.client.errors import EtcdError, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.recipes.keeping import REFRESHES_PER_TTL
from etcdpy.registry.entry import FIRST_PAUSE_SECONDS, REMOVE_SECONDS
from etcdpy.registry.instance import Instance
from etcdpy.registry.v3.layouts import V3Layout, V3Settings
from etcdpy.registry.v3.lease import LeasedKeys, Wanted
from etcdpy.registry.v3.marks import FollowedMarks, V2Marks, V3Marks
from etcdpy.registry.v3.owner import Owner

log = logging.getLogger(__name__)

SHORTEST_WAIT: Final = 0.1
"""In seconds. A writer that has nothing left to do needs only a moment to say so."""
POLL_SECONDS: Final = 0.005


class Publication:
    """Only `wait` and `remove` block."""

    def __init__(
        self,
        etcd: AnyClient,
        settings: V3Settings,
        *,
        replaces: bool = True,
        may_renew: Callable[[], bool] = lambda: True,
        owner: Owner | None = None,
    ) -> None:
        """`Wanted` explains `replaces`. While `may_renew` is false, the lease runs out."""
        self.replaces = replaces
        self.owner = owner
        self.settings = settings
        self.may_renew = may_renew
        self.errors: list[EtcdError] = []
        """The reasons why the store isn't up to date."""
        self.is_current = False
        """Whether the store has had the wanted keys at the writer's last attempt, except for refused ones."""
        self.instances: tuple[Instance, ...] = ()
        self.is_over = False
        self._writer = _writers().join(etcd, self)

    def set(self, instances: Iterable[Instance]) -> None:
        self.instances = tuple(instances)
        self._writer.wake()

    def end(self) -> None:
        """Begins to remove the keys, for good."""
        self.is_over = True
        self._writer.wake()

    def wait(self, seconds: float) -> None:
        """Returns after the writer's next attempt, whose result is in `errors`."""
        if self._has_left:
            return
        attempts: SimpleQueue[None] = SimpleQueue()
        self._writer.wake(attempts)
        try:
            attempts.get(timeout=max(seconds, SHORTEST_WAIT))
        except Empty:
            self.errors = self.errors or [Unavailable("no member answered in time", reasons={})]

    def remove(self, seconds: float = REMOVE_SECONDS) -> None:
        """If the cluster doesn't respond in this time, the writer goes on trying, or the keys end with their lease."""
        deadline = now() + seconds
        self.end()
        self.wait(seconds)
        while now() < deadline and self._may_retry:
            self.wait(deadline - now())
        if self.errors:
            log.warning("the v3 entries stay for up to %s s: %s", self.settings.ttl, self.errors[0])

    def await_removal(self, seconds: float) -> Flow[None]:
        """Waits after `end` as `remove` does, but blocks no event loop."""
        deadline = now() + max(seconds, SHORTEST_WAIT)
        while True:
            attempts: SimpleQueue[None] = SimpleQueue()
            self._writer.wake(attempts)
            while attempts.empty() and now() < deadline and not self._has_left:
                yield Sleep(POLL_SECONDS)
            if now() >= deadline or not self._may_retry:
                return

    @property
    def _may_retry(self) -> bool:
        return not self._has_left and any(isinstance(error, UnknownOutcome) for error in self.errors)

    @property
    def _has_left(self) -> bool:
        return self not in self._writer.publications

    def leave(self) -> None:
        """Call it at the end. The last publication of a writer leaves what it hasn't removed to the lease."""
        _writers().leave(self._writer, self)


class _Writer:
    def __init__(self, etcd: AnyClient, ttl: int, every: float, owner: Owner | None) -> None:
        self.publications: tuple[Publication, ...] = ()
        """Replaced, not changed, because the thread reads it without a lock. Empty means the end."""
        self._model = etcd
        self._etcd = v3_client_like(etcd)
        self._keys = LeasedKeys(self._etcd, ttl, every, owner)
        self._every = every
        self._marks: dict[str | V3Layout, FollowedMarks] = {}
        self._news: SimpleQueue[SimpleQueue[None] | None] = SimpleQueue()
        self._logged: set[str] = set()

    def wake(self, waiter: SimpleQueue[None] | None = None) -> None:
        self._news.put(waiter)

    def run(self) -> None:
        waiters: list[SimpleQueue[None]] = []
        seconds, pause = self._every, FIRST_PAUSE_SECONDS
        with self._etcd:
            while True:
                waiters += filter(None, self._take_news(seconds))
                if not (publications := self.publications):
                    break
                problems = self._update(publications)
                if all(one.is_current or one.errors for one in publications):  # otherwise, marks are on their way
                    while waiters:
                        waiters.pop().put(None)
                if not all(one.is_over for one in publications):  # `remove` reports its own failure
                    self._log(problems)
                if all(one.is_current and one.may_renew() for one in publications):
                    seconds, pause = min(self._keys.renews_at - now(), self._every), FIRST_PAUSE_SECONDS
                else:
                    pause = min(2 * pause, self._every)
                    seconds = pause * random.uniform(0.5, 1.0)
            for marks in self._marks.values():
                marks.close()

    def _take_news(self, seconds: float) -> Iterator[SimpleQueue[None] | None]:
        with contextlib.suppress(Empty):
            yield self._news.get(timeout=max(seconds, 0.0))
            while True:
                yield self._news.get_nowait()

    def _update(self, publications: tuple[Publication, ...]) -> dict[str, EtcdError]:
        """Returns the errors, by their subject."""
        wanted = {one: self._wanted(one) for one in publications}
        everything = {key: value for keys in wanted.values() for key, value in (keys or {}).items()}
        failure = None
        try:
            if not everything or all(one.may_renew() for one in publications):
                self._keys.update(everything)
        except EtcdError as error:
            failure = error
        problems = dict(self._keys.refused)
        for one, keys in wanted.items():
            reason = failure or (self._marks_of(one).error if keys is None else None)
            one.errors = [reason] if reason else [problems[key] for key in keys or () if key in problems]
            one.is_current = keys is not None and failure is None
            if reason and not one.is_over:
                problems["the v3 entries"] = reason
        return problems

    def _wanted(self, publication: Publication) -> dict[str, Wanted] | None:
        """None until the marks are read."""
        if publication.is_over:
            return {}
        marks = self._marks_of(publication)
        if not marks.are_read:
            return None
        enabled = (one for one in publication.instances if not marks.disables(one))
        entries = (entry for one in enabled for entry in publication.settings.layout.entries(one))
        return {key: Wanted(value, publication.replaces) for key, value in entries}

    def _marks_of(self, publication: Publication) -> FollowedMarks:
        layout, prefix = publication.settings.layout, publication.settings.v2_prefix
        source = prefix or layout
        if source not in self._marks:
            self._marks[source] = (
                V2Marks(v2_client_like(self._model), prefix, self.wake)
                if prefix
                else V3Marks(self._etcd, layout, self.wake)
            )
        return self._marks[source]

    def _log(self, problems: dict[str, EtcdError]) -> None:
        """Logs the beginning and the end of each."""
        for subject in problems.keys() - self._logged:
            log.warning("can't update %s: %s", subject, problems[subject])
        if self._logged and not problems:
            log.warning("the v3 entries are up to date again")
        self._logged = {*problems}


class _Writers:
    """The writers of one process."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running: dict[object, _Writer] = {}

    def join(self, etcd: AnyClient, publication: Publication) -> _Writer:
        ttl = publication.settings.ttl
        every = publication.settings.refresh or ttl / REFRESHES_PER_TTL
        shared = settings_of(etcd), ttl, every, publication.owner
        with self._lock:
            if writer := self._running.get(shared):
                writer.publications += (publication,)
            else:
                writer = self._running[shared] = _Writer(etcd, ttl, every, publication.owner)
                writer.publications = (publication,)
                start_thread("etcdpy keeps the v3 entries", writer.run)
        return writer

    def leave(self, writer: _Writer, publication: Publication) -> None:
        with self._lock:
            writer.publications = tuple(one for one in writer.publications if one is not publication)
            self._running = {key: one for key, one in self._running.items() if one.publications}
        writer.wake()


_by_process: Final[dict[int, _Writers]] = {}


def _writers() -> _Writers:
    """A forked child has none of the threads. uWSGI forks without Python's hooks."""
    return _by_process.setdefault(os.getpid(), _Writers())
