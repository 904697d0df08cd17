"""A copy of all keys below a prefix, which a watch keeps current.

A forked child has the copy, but not the thread with the watch. So its first use of the cache reads the keys again, and
starts its own watch. That doesn't happen at the fork: uWSGI runs no hook there, and most children never read it."""

from __future__ import annotations

import os
import threading
from abc import abstractmethod
from collections import deque
from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, ValuesView
from contextlib import contextmanager, suppress
from typing import Final, TypeAlias

from etcdpy.client.errors import ClientClosed, EtcdError, HistoryCleared
from etcdpy.client.flow import Flow, Sleep
from etcdpy.client.log import logger
from etcdpy.client.v3.codec import to_bytes
from etcdpy.client.v3.session import Session
from etcdpy.client.v3.values import Data, Event, Item, Resync, key_range
from etcdpy.client.v3.watching import Batch, Following

OnChange: TypeAlias = Callable[[Event | Resync], object]
"""A callback that receives each change after a cache has applied it."""

REFUSED_SECONDS: Final = 1.0
"""The backoff after a refusal. The user may get the permission back."""


class Copying(Following):
    """The flows of a cache. `begin` fills it. If it `reports`, `next` returns each applied change, and else never."""

    def __init__(
        self, session: Session, prefix: Data, apply: Callable[[Batch, int], None], items: dict[str, Item], reports: bool
    ) -> None:
        super().__init__(session, key_range(prefix, prefix=True), None)
        self._apply = apply
        self._items = items
        self._reports = reports
        self._applied: deque[Event | Resync] = deque()
        self._process = os.getpid()
        self._is_inherited = False

    def inherit(self, revision: int | None) -> None:
        """The items are those of a parent process at this revision. None if the fork has interrupted a change."""
        self._is_inherited = True
        self._after = -1 if revision is None else revision

    def begin(self) -> Flow[None]:
        try:
            present = yield from self._resync()
        except EtcdError as error:
            if self._after < 0:
                raise
            self.error = error  # as in any outage, the cache serves what it has, and `next` resumes from there
            return
        if self._is_inherited and self._reports and self._differs_from(present.items):
            self._applied.append(present)
        self._apply(present, self._after)

    def _require_own_process(self) -> None:
        """A greenlet survives a fork, and must not work beside the child's own."""
        if self._process != os.getpid():
            raise ClientClosed("this watch belongs to the parent process")

    def next(self) -> Flow[Event | Resync]:
        self._require_own_process()
        while not self._applied:
            try:
                batch = yield from self._step(float("inf"))
            except EtcdError:
                yield Sleep(REFUSED_SECONDS)
                continue
            self._require_own_process()
            if isinstance(batch, list) and batch:
                self._after = batch[-1].revision
            self._apply(batch, self._after)
            if self._reports:
                self._applied += batch if isinstance(batch, list) else [batch]
        return self._applied.popleft()

    def _has_other_past(self, timeout: float) -> Flow[bool]:
        if self.error is None:  # the keys were just read
            return False
        try:
            items = yield from self._read_all(self._after)
        except HistoryCleared:
            return True
        return self._differs_from(items)

    def _differs_from(self, items: list[Item]) -> bool:
        return len(items) != len(self._items) or any(self._items.get(item.key) != item for item in items)


class BaseCache(Mapping[str, Item]):
    """A read-only mapping from key to `Item`, inside its `with` block. It reads from memory, also while no member
    answers. `keys()`, `values()` and `items()` are sorted copies of one revision."""

    def __init__(self, session: Session, prefix: Data, on_change: OnChange | None) -> None:
        if on_change is not None and not callable(on_change):
            raise TypeError(f"on_change {on_change!r}: expected a function")
        self._reports = on_change is not None
        self._on_change: OnChange = (lambda _: None) if on_change is None else on_change
        self._session = session
        self._prefix = prefix
        self._items: dict[str, Item] = {}
        self._copying = Copying(session, prefix, self._apply, self._items, self._reports)
        self._lock = threading.RLock()
        """Nobody sees a part of a transaction."""
        self._process = 0
        """The id of the process that is inside the block."""
        self._revision = 0
        self._is_changing = False

    @property
    def revision(self) -> int:
        """The revision up to which the cache has applied all changes."""
        with suppress(EtcdError):
            self._require_open()
        return self._revision

    @property
    def error(self) -> EtcdError | None:
        """The error that currently prevents updates, or None while the cache is following the store."""
        try:
            self._require_open()
        except EtcdError as error:
            return error.with_traceback(None)
        return self._copying.error

    def __getitem__(self, key: Data) -> Item:
        self._require_open()
        name = key if isinstance(key, str) else to_bytes("key", key).decode("utf-8", "surrogateescape")
        with self._lock:
            return self._items[name]

    def __len__(self) -> int:
        self._require_open()
        with self._lock:
            return len(self._items)

    def __iter__(self) -> Iterator[str]:
        return iter(self._copy())

    def keys(self) -> KeysView[str]:
        """Return a sorted copy of the keys, all from the same revision."""
        return self._copy().keys()

    def values(self) -> ValuesView[Item]:
        """Return a copy of the items, sorted by key and all from the same revision."""
        return self._copy().values()

    def items(self) -> ItemsView[str, Item]:
        """Return a sorted copy of the `(key, item)` pairs, all from the same revision."""
        return self._copy().items()

    def _copy(self) -> dict[str, Item]:
        self._require_open()
        with self._lock:
            items = self._items.copy()
        return {key: items[key] for key in sorted(items)}

    @property
    def _is_inherited(self) -> bool:
        return self._process not in (0, os.getpid())

    def _require_open(self) -> None:
        if self._is_inherited:
            self._take_over()
        if not self._process:
            raise ClientClosed("a cache works only inside its `with` block, with an open client")

    @abstractmethod
    def _take_over(self) -> None:
        """Makes the cache of a parent process follow the store in this one. Raises EtcdError."""

    def _start_copying(self, *, inherits: bool = False) -> Copying:
        if self._process == os.getpid():
            raise RuntimeError("this cache is already inside a `with` block")
        self._lock = threading.RLock()  # a thread of a parent process may have held the old one
        self._copying = Copying(self._session, self._prefix, self._apply, self._items, self._reports)
        if inherits:
            self._copying.inherit(None if self._is_changing else self._revision)
        return self._copying

    def _open(self) -> None:
        self._process = os.getpid()

    def _stop(self, copying: Copying) -> None:
        if copying is self._copying and self._process == os.getpid():
            self._process = 0
            self._notify()

    def _apply(self, batch: Batch, revision: int) -> None:
        with self._lock:
            self._is_changing = True
            if isinstance(batch, Resync):
                self._items.clear()
                self._items.update((item.key, item) for item in batch.items)
            else:
                for event in batch:
                    if event.action == "put":
                        self._items[event.item.key] = event.item
                    else:
                        self._items.pop(event.item.key, None)
            self._revision, self._is_changing = revision, False
        self._notify()

    @contextmanager
    def _logging_errors(self) -> Iterator[None]:
        try:
            yield
        except Exception:
            logger().exception("on_change of the cache of %r has failed; the cache goes on", self._prefix)

    @abstractmethod
    def _notify(self) -> None:
        """Wakes the callers of `wait_for`."""

    def _has_reached(self, revision: int) -> bool:
        self._require_open()
        return self._revision >= revision

    def _timed_out(self, revision: int, timeout: float | None) -> TimeoutError:
        reason = f": {self.error}" if self.error else ""
        return TimeoutError(f"the cache is at revision {self.revision}, not {revision}, after {timeout} s{reason}")
