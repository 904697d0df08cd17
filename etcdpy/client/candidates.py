"""The locks and elections that a client is waiting for. When it is closed, their keys must go, or they would win.

The keys of holders stay until their TTL ends, because the work in their blocks may still run."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Final, Protocol

from etcdpy.client.errors import EtcdError, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow

REQUEST_SECONDS: Final = 3.0
"""`close` must not hang during an outage, whatever the client's timeout is."""


class Candidate(Protocol):
    def withdraw(self, timeout: float) -> Flow[None]: ...


class Candidates:
    def __init__(self) -> None:
        self._processes: dict[Candidate, int] = {}

    def add(self, candidate: Candidate) -> None:
        self._processes[candidate] = os.getpid()

    def take(self, candidate: Candidate) -> bool:
        """True for only one caller: the waiter itself, or the one that closes the client."""
        return self._processes.pop(candidate, None) == os.getpid()

    def withdraw(self) -> Flow[None] | None:
        taken = [one for one in [*self._processes] if self.take(one)]
        return _withdraw(taken) if taken else None


def _withdraw(candidates: Iterable[Candidate]) -> Flow[None]:
    for candidate in candidates:
        try:
            yield from candidate.withdraw(REQUEST_SECONDS)
        except (Unavailable, UnknownOutcome):  # the others would take as long, and their TTLs remove them, too
            return
        except EtcdError:
            continue
