"""Locks and elections: the waiting clients form a queue, and the first one is the holder.

Each client in the queue has an entry below the path, with a TTL. The server numbers the entries in the order of their
creation. So the number of a holder, its `token`, is larger than those of all earlier holders. Each client watches only
the entry before its own."""

from __future__ import annotations

import contextlib
import os
import secrets
import socket
from typing import Final

from etcdpy.client.errors import EtcdError, KeyNotFound, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.keys import await_earlier_writes, delete, get, post, refresh
from etcdpy.client.recipes.keeping import RETRY_SECONDS, Keeping, Phase
from etcdpy.client.session import Session
from etcdpy.client.values import Node
from etcdpy.client.watching import await_change

SHORTEST_REQUEST_SECONDS: Final = 1.0


class Lock(Keeping):
    """The value of an entry is `name` and a unique text. With this text, the client finds its entry after a lost
    answer."""

    _session: Session

    def __init__(self, session: Session, path: str, name: str, ttl: int, wait: float | None) -> None:
        super().__init__(session, ttl, wait)
        self._path = path
        self._value = f"{name} {secrets.token_hex(16)}"
        self._entry = ""
        self._may_have_doubles = False
        self._deadline = float("inf")
        self._is_queued = False
        self.token = 0

    @property
    def _request_timeout(self) -> float:
        """The time for one request. `wait` shortens it only after the lock was found taken."""
        if not self._is_queued:
            return self._session.timeout
        return min(max(self._deadline - now(), SHORTEST_REQUEST_SECONDS), self._session.timeout)

    @property
    def key(self) -> str:
        return self._entry or self._path

    def begin(self) -> Flow[None]:
        """Waits until this client is the first in the queue. Raises TimeoutError, and Unavailable if no member answers
        at the beginning."""
        if self.wait is not None:
            self._deadline = now() + self.wait
        yield from self._enter()
        while (ahead := (yield from self._entry_ahead())) is not None or now() >= self._ends_at:
            if ahead is not None:
                self._is_queued = True
                if now() >= self._deadline:
                    with contextlib.suppress(EtcdError):  # its TTL removes the entry, too
                        yield from self._remove()
                    raise TimeoutError(
                        f"{self._path} is held by {ahead.value!r}, and was not free within {self.wait} s"
                    )
                seconds = min(self._refreshes_at, self._deadline) - now()
                yield from await_change(self._session, ahead.key, ahead.index, seconds)
            if now() >= self._refreshes_at:
                yield from self._refresh_once()
        self._phase = Phase.HELD

    def _enter(self) -> Flow[None]:
        asked = now()
        had_doubles, self._may_have_doubles = self._may_have_doubles, True
        try:
            event = yield from post(self._session, self._path, self._value, self._ttl, timeout=self._request_timeout)
            self._entry = event.node.key
            self._may_have_doubles = had_doubles
        except UnknownOutcome:
            pass  # the next listing shows whether the entry exists
        self._is_lost = False
        self._lives_from(asked)

    def _entry_ahead(self) -> Flow[Node | None]:
        """The entry directly before this client's, or None if this client is the first."""
        while True:
            try:
                line = yield from self._line(self._request_timeout)
                own = next((node for node in line if node.value == self._value), None)
                if own is not None:
                    self._entry, self.token = own.key, own.created_index
                    return max((node for node in line if node.created_index < self.token), key=_created, default=None)
                if now() >= self._deadline:
                    raise TimeoutError(f"{self._path}: the cluster accepted no entry within {self.wait} s")
                yield from self._enter()
            except Unavailable as error:
                if now() >= self._deadline:
                    raise TimeoutError(f"{self._path}: no member answered within {self.wait} s: {error}") from None
                yield Sleep(RETRY_SECONDS)

    def _line(self, timeout: float) -> Flow[list[Node]]:
        try:
            directory = yield from get(self._session, self._path, quorum=True, timeout=timeout)
        except KeyNotFound:
            return []
        return sorted((node for node in directory.nodes if not node.dir), key=_created)

    def _refresh(self) -> Flow[None]:
        yield from refresh(self._session, self._entry, self._ttl, timeout=self._every)

    def _remove(self) -> Flow[None]:
        return self.withdraw(self._session.timeout)

    def withdraw(self, timeout: float) -> Flow[None]:
        if self._may_have_doubles:
            yield from await_earlier_writes(self._session, f"{self._path}/_", min(timeout, self._request_timeout))
            for node in (yield from self._line(min(timeout, self._request_timeout))):
                if node.value == self._value and node.key != self._entry:
                    with contextlib.suppress(KeyNotFound):
                        yield from delete(self._session, node.key, timeout)
        if self._entry:
            yield from delete(self._session, self._entry, timeout)


def _created(node: Node) -> int:
    return node.created_index


def default_name() -> str:
    """The default name of a lock's holder, for people who look at the entries."""
    return f"{socket.gethostname()}/{os.getpid()}"
