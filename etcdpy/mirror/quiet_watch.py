"""A watch of a whole store that costs little while nothing changes.

A normal watch replaces its stream after each silence. If refreshes of TTLs have pushed its last event out of the
history, it must read all its keys for that. This one keeps a stream that has been silent from its start, as long as its
member is healthy, and for a time that grows with the number of keys. If such a stream is dead, the mirror gets the
changes late, but it loses none."""

from __future__ import annotations

from typing import Final

from etcdpy.client import Event, Node, Resync
from etcdpy.client.flow import Exchange, Flow, Stream, now
from etcdpy.client.http import Answer, ConnectionFailed, Request
from etcdpy.client.session import Session
from etcdpy.client.watching import Watching
from etcdpy.mirror.tree import walk

KEYS_PER_SECOND: Final = 10
"""On average, an idle watch reads at most this many keys."""
HEALTH_SECONDS: Final = 2.0


class QuietWatch(Watching):
    def __init__(self, session: Session, root: str) -> None:
        super().__init__(session, root, recursive=True, after=0)
        self._keys = 0
        self._trusted: tuple[Stream | None, int] = None, 0
        """A stream, and the index at which it began."""
        self._trusted_until = 0.0

    def restart(self, read: Flow[Node] | None = None) -> Flow[Resync]:
        present = yield from super().restart(read)
        self._keys = 0 if present.node is None else sum(1 for _ in walk(present.node))
        self._trust()
        return present

    def _replace(self, silent: Stream) -> Flow[Event | Resync | None]:
        if self._trusted == (silent, self._after) and now() < self._trusted_until and (yield from _is_healthy(silent)):
            return None
        found = yield from super()._replace(silent)
        if self.stream is not silent:
            self._trust()
        return found

    def _trust(self) -> None:
        self._trusted, self._trusted_until = (self.stream, self._after), now() + self._keys / KEYS_PER_SECOND


def _is_healthy(stream: Stream) -> Flow[bool]:
    """Whether the stream's member has contact with a majority."""
    try:
        answer: Answer = yield Exchange(
            stream.endpoint, Request("GET", "/health"), HEALTH_SECONDS, HEALTH_SECONDS, HEALTH_SECONDS
        )
    except ConnectionFailed:
        return False
    return answer.status == 200
