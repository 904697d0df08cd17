"""A client with a watch, and writes for it to see."""

from __future__ import annotations

from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v2.store.watcher import BACKLOG_BYTES, BACKLOG_LIMIT

NOW = 1_700_000_000 * 10**9
SECOND = 10**9


class Client:
    """Records the events of its watch."""

    def __init__(
        self, store: Store, path: str, *, recursive: bool = False, stream: bool = True, since: int = 0
    ) -> None:
        self.since = since
        self.heard: list[str] = []
        self.indexes: list[int] = []
        self.closed = 0
        self.watcher = store.watch(path, recursive, stream, since, self._on_event, self._on_closed)
        self.watcher.resume()

    def _on_event(self, event: Event) -> None:
        self.heard.append(f"{event.action} {event.node.key}")
        self.indexes.append(event.index)

    def _on_closed(self) -> None:
        self.closed += 1


LARGE = "v" * (BACKLOG_BYTES // BACKLOG_LIMIT)


def put(store: Store, path: str, ttl: int | None = None, value: str = "v") -> None:
    store.set(path, value, False, None if ttl is None else ttl * SECOND, False, NOW)
