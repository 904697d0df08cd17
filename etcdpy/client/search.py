"""The search for a member that responds. The sessions of v2 and v3 share it."""

from __future__ import annotations

import socket
from abc import abstractmethod
from collections.abc import Iterable
from typing import Final

from etcdpy.client.endpoints import Endpoint, Endpoints
from etcdpy.client.errors import EtcdError, Unavailable
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.http import ConnectionFailed, ConnectionLost

LEARN_EVERY_SECONDS: Final = 30.0
LEARN_AGAIN_SECONDS: Final = 2.0
"""The pause after a failed attempt."""

FIRST_ATTEMPT_SECONDS: Final = 2.0
ROUND_PAUSE_SECONDS: Final = 0.1
"""The pause after all members were tried, for example while there is no leader."""


class BaseSession:
    """The common data of all requests of one client."""

    def __init__(
        self,
        endpoints: str | Iterable[str],
        username: str | None,
        password: str | None,
        timeout: float,
        *,
        learns: bool = True,
    ) -> None:
        """Without `learns`, the client uses only the given endpoints."""
        if not timeout > 0:
            raise ValueError(f"timeout {timeout!r}: expected a number of seconds above 0")
        self.timeout = timeout
        self.endpoints = Endpoints(endpoints)
        for endpoint in self.endpoints.known:
            if endpoint.path and not hasattr(socket, "AF_UNIX"):
                raise ValueError(f"endpoint {endpoint.url!r}: this system has no Unix sockets")
        self.login = None if username is None else (username, password or "")
        self.learns = learns
        self._learns_at = 0.0

    @abstractmethod
    def learn_members(self, seconds: float) -> Flow[None]: ...

    @abstractmethod
    def belongs_to_cluster(self, endpoint: Endpoint, seconds: float) -> Flow[bool]:
        """Whether a learned URL leads to this cluster. It may raise ConnectionFailed."""


class Search:
    """The search for a member that answers. It tries all members repeatedly, as long as one of them may recover."""

    def __init__(self, session: BaseSession, timeout: float) -> None:
        self.deadline = now() + timeout
        self._timeout = timeout
        self.attempt = min(timeout / 3, FIRST_ATTEMPT_SECONDS)
        """The time to wait for one member before the next one is asked. It doubles after each round over all members,
        because a large answer may take long."""
        self._session = session
        self._tried: list[Endpoint] = []
        self._failures: dict[str, str] = {}
        self._unreachable: set[str] = set()
        self._is_worth_waiting = False

    def next_member(self) -> Flow[Endpoint]:
        """Raises Unavailable with the reasons for all tried members."""
        session = self._session
        yield from session.learn_members(self.attempt)
        while now() < self.deadline:
            endpoint = session.endpoints.choose(now(), self._tried)
            if endpoint is None:
                if self._is_hopeless:
                    break
                self._tried.clear()
                self.attempt = min(2 * self.attempt, self._timeout)
                yield Sleep(ROUND_PAUSE_SECONDS)
                continue
            self._tried.append(endpoint)
            try:
                if endpoint.trusted or (yield from session.belongs_to_cluster(endpoint, self.attempt)):
                    return endpoint
            except ConnectionFailed as failure:
                self.lost(endpoint, failure)
        raise self._error()

    @property
    def _is_hopeless(self) -> bool:
        return not self._is_worth_waiting

    def _error(self) -> EtcdError:
        return Unavailable("no member answered", reasons=self._failures, unreachable=self._unreachable)

    def seconds_left(self) -> float:
        """Always above 0, because sockets refuse other timeouts."""
        return max(self.deadline - now(), 0.001)

    def lost(self, endpoint: Endpoint, failure: ConnectionFailed) -> None:
        self.failed(endpoint, str(failure), worth_waiting=failure.silent or isinstance(failure, ConnectionLost))
        if not failure.refused:
            self._unreachable.add(endpoint.url)

    def failed(self, endpoint: Endpoint, reason: str, *, worth_waiting: bool) -> None:
        endpoint.failed(now())
        self._unreachable.discard(endpoint.url)
        self._failures[endpoint.url] = reason
        self._is_worth_waiting |= worth_waiting
