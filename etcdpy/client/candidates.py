"""The keys that a client keeps alive: those of locks, elections, leases and registrations. `close` removes them,
because nobody else could: a task that is cancelled just before needs the client to release its election, and its key
would lead for a whole TTL.

A candidate is known from before its first request until its own removal has ended. If the client is closed in between,
the rest is the job of `close`."""

from __future__ import annotations

import os
from typing import Final, Protocol

from etcdpy.client.errors import ClientClosed, EtcdError, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow

REQUEST_SECONDS: Final = 3.0
"""`close` must not hang during an outage, whatever the client's timeout is."""


class Candidate(Protocol):
    def disown(self) -> None:
        """From now on, it doesn't count on its keys."""

    def withdraw(self, timeout: float) -> Flow[None]:
        """Removes its keys. It may run twice, and while the candidate's own requests fail."""


class Candidates:
    def __init__(self) -> None:
        self._processes: dict[Candidate, int] = {}
        self._is_closed = False

    def add(self, candidate: Candidate) -> None:
        """Raises ClientClosed."""
        self.require_open()
        self._processes[candidate] = os.getpid()
        self.require_open()  # another thread may have closed the client without seeing this candidate

    def require_open(self) -> None:
        if self._is_closed:
            raise ClientClosed("this client is closed")

    def forget(self, candidate: Candidate) -> None:
        """Call it when the candidate has removed its keys, or has failed to. `close` may be why it has failed."""
        if not self._is_closed:
            self._processes.pop(candidate, None)

    def close(self) -> Flow[None] | None:
        """Call it before the connections are closed. Returns the flow that removes the keys, if there are any. A forked
        child leaves those of its parent alone."""
        self._is_closed = True
        own = [one for one, process in self._processes.copy().items() if process == os.getpid()]
        for candidate in own:
            candidate.disown()
        return self._withdraw(own) if own else None

    def _withdraw(self, candidates: list[Candidate]) -> Flow[None]:
        for candidate in candidates:
            try:
                yield from candidate.withdraw(REQUEST_SECONDS)
            except (Unavailable, UnknownOutcome):  # the others would take as long, and their TTLs remove them, too
                break
            except EtcdError:
                continue
        self._processes.clear()  # only now, so that a second `close` doesn't return before the keys are gone
