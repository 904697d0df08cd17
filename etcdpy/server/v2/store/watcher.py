"""A client's watch, with flow control.

A new watcher is paused. Its owner calls `resume` as soon as it can handle events, for example after the HTTP headers
are sent. While a watcher is paused, its events wait in a queue with a limit, so that a client that stops reading can't
fill the memory.

If a thousand keys expire at once, their events come in a single command, and no client can read any of them meanwhile.
So the limit is a number of events, but small events may be more.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from etcdpy.server.v2.store.event import Event

BACKLOG_LIMIT: Final = 100  # etcd 3.4: watcher_hub.go, the capacity of eventChan
BACKLOG_BYTES: Final = 4 << 20
"""A longer queue is full only if its events need more memory than this."""

_EVENT_BYTES: Final = 1 << 10
"""The memory of an event without its values."""


class Watcher:
    """`start_index` is the store's index at the beginning of the watch, and `since` the first index that it reports.
    `active` is False after the only event of a long poll, and after the watch was ended.

    `on_event` is called with each event, in the order of their indexes, and never twice. `on_closed` is called if
    events were lost. Then the owner closes the connection, so that the client can read the current state again. Both
    are called while a command is being applied. So they must be fast, must not raise, and must not write to the store.
    They may pause, resume or remove any watcher.
    """

    __slots__ = (
        "_backlog",
        "_backlog_bytes",
        "_limit",
        "_paused",
        "active",
        "on_closed",
        "on_event",
        "path",
        "recursive",
        "since",
        "start_index",
        "stream",
    )

    def __init__(
        self,
        path: str,
        recursive: bool,
        stream: bool,
        since: int,
        start_index: int,
        on_event: Callable[[Event], object],
        on_closed: Callable[[], object],
        replay: Iterable[Event] = (),
        active: bool = True,
    ) -> None:
        self.path = path
        self.recursive = recursive
        self.stream = stream
        self.since = since
        self.start_index = start_index
        self.on_event = on_event
        self.on_closed = on_closed
        self.active = active
        self._paused = True
        self._backlog = list(replay)
        self._backlog_bytes = sum(map(_size, self._backlog))
        self._limit = BACKLOG_LIMIT + len(self._backlog)  # past events don't count for the limit

    def offer(self, event: Event) -> bool:
        """Delivers or queues the event. Returns False if the queue is full and the event is lost."""
        if not self._paused:
            self.on_event(event)
            return True
        if len(self._backlog) >= self._limit and self._backlog_bytes >= BACKLOG_BYTES:
            return False
        self._backlog.append(event)
        self._backlog_bytes += _size(event)
        return True

    def pause(self) -> None:
        """Queues all events from now on."""
        self._paused = True

    def resume(self) -> None:
        """Delivers the queued events, and then new ones immediately. Stops if it is paused again."""
        self._paused = False
        while self._backlog and not self._paused:
            event = self._backlog.pop(0)
            self._backlog_bytes -= _size(event)
            self.on_event(event)

    def discard(self) -> None:
        """Ends the watch, and drops its queued events. It also drops the callbacks: they refer to the owner, and such a
        cycle would stay in memory until the next full garbage collection."""
        self.active = False
        self._backlog.clear()
        self.on_event = self.on_closed = _ignore


def _ignore(event: Event | None = None) -> None:
    pass


def _size(event: Event) -> int:
    previous = event.prev_node
    return _EVENT_BYTES + len(event.node.value or "") + len((previous and previous.value) or "")
