"""A queue: each value is taken once, in the order in which the server received them.

The server numbers the entries. The value of an entry begins with a unique mark of the client that put it there. To take
an entry, a client writes its own mark into it and gives it a TTL. So both clients can check the result after a lost
answer. When the taker knows the result, it deletes the entry, so that listings contain only waiting values."""

from __future__ import annotations

import contextlib
import secrets
from collections import deque
from typing import Final

from etcdpy.client.errors import CompareFailed, EtcdError, KeyNotFound, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.keys import checked_value, delete, get, post, put
from etcdpy.client.session import Session
from etcdpy.client.signals import is_from_signal_handler
from etcdpy.client.values import Event, Node
from etcdpy.client.watching import Watching, await_change

TAKEN_SECONDS: Final = 30
"""The time for which the server remembers a taken entry that its taker doesn't delete."""

DELETE_SECONDS: Final = 1.0
HISTORY_EVENTS: Final = 900
"""Members keep 1,000 events, and more arrive during a search."""

MISSES_IN_A_ROW: Final = 8
"""After this number of entries that others have taken, a new listing is cheaper than more attempts."""

RETRY_SECONDS: Final = 0.2


class Queue:
    def __init__(self, session: Session, path: str) -> None:
        self._session = session
        self._path = path
        self._known: deque[Node] = deque()
        """The entries at the last listing, oldest first. Other clients may have taken them since."""
        self._index = 0

    def put(self, value: str) -> Flow[None]:
        """Raises UnknownOutcome if the answer got lost and no entry is found, because it may still arrive."""
        mark, before = secrets.token_hex(8), self._index
        try:
            yield from post(self._session, self._path, f"{mark} {checked_value(value)}", None)
        except UnknownOutcome:
            with contextlib.suppress(EtcdError):  # such an error would say that nothing was changed
                if (yield from self._has_arrived(mark, before)):
                    return
            raise

    def _has_arrived(self, mark: str, after: int) -> Flow[bool]:
        """If another client has taken the entry already, only the history has it."""
        if any((node.value or "").startswith(mark) for node in (yield from self._read())):
            return True
        last = self._index
        after = max(after, last - HISTORY_EVENTS)
        history = Watching(self._session, self._path, recursive=True, after=after, timeout=RETRY_SECONDS)
        try:
            while isinstance(event := (yield from history.next()), Event) and event.index <= last:
                if (event.node.value or "").startswith(mark):
                    return True
        except TimeoutError as error:
            if is_from_signal_handler(error):
                raise
        finally:
            history.close()
        return False

    def get(self, wait: float | None) -> Flow[str]:
        """Returns the oldest value. Raises TimeoutError if there is none within `wait` seconds."""
        deadline = float("inf") if wait is None else now() + wait
        while True:
            for _ in range(MISSES_IN_A_ROW):
                if (entry := self._next_known()) is None:
                    break
                if (yield from self._take(entry)):
                    with contextlib.suppress(EtcdError):  # its TTL removes the entry, too
                        yield from delete(self._session, entry.key, DELETE_SECONDS)
                    return (entry.value or "").partition(" ")[2]
            self._known = deque(node for node in (yield from self._read()) if node.ttl is None)
            if self._known:
                continue
            if now() >= deadline:
                raise TimeoutError(f"nothing came into {self._path} within {wait} s")
            yield from await_change(self._session, self._path, self._index, deadline - now(), recursive=True)

    def _next_known(self) -> Node | None:
        try:
            return self._known.popleft()
        except IndexError:  # another thread may take the last one
            return None

    def _take(self, entry: Node) -> Flow[bool]:
        """Returns False if another client was faster."""
        text = f"{(entry.value or '').partition(' ')[0]} taken by {secrets.token_hex(8)}"
        forgets_at = now() + TAKEN_SECONDS / 2
        is_in_doubt = False
        while True:
            try:
                return (yield from self._mark(entry, text))
            except (Unavailable, UnknownOutcome) as error:
                is_in_doubt |= isinstance(error, UnknownOutcome)
                if not is_in_doubt:
                    self._known.clear()  # the next call begins with this entry again
                    raise
                if now() > forgets_at:
                    raise UnknownOutcome("the value may have been taken", cause=entry.key) from None
                yield Sleep(RETRY_SECONDS)  # the repetition is safe, because only one of the two attempts can succeed

    def _mark(self, entry: Node, text: str) -> Flow[bool]:
        """Returns whether the entry has this text now."""
        try:
            yield from put(self._session, entry.key, text, TAKEN_SECONDS, prevIndex=str(entry.modified_index))
        except (CompareFailed, KeyNotFound):  # perhaps because of an own attempt without an answer
            try:
                node = yield from get(self._session, entry.key, quorum=True)
            except KeyNotFound:
                return False
            return node.value == text
        return True

    def _read(self) -> Flow[list[Node]]:
        try:
            directory = yield from get(self._session, self._path, quorum=True)
        except KeyNotFound as missing:
            self._index = missing.index
            return []
        self._index = directory.index
        return sorted((node for node in directory.nodes if not node.dir), key=lambda node: node.created_index)
