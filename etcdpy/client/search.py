"""What a client knows, and the wait of one request for a member. The sessions of v2 and v3 share it."""

from __future__ import annotations

import socket
from abc import abstractmethod
from collections.abc import Iterable
from typing import Final

from etcdpy.client.discovery import Discovery
from etcdpy.client.endpoints import Endpoint, Endpoints
from etcdpy.client.errors import EtcdError, Unavailable
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.http import ConnectionFailed, ConnectionLost, Postponed, timed_out
from etcdpy.client.manager import Manager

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
        self.manager = Manager(self.endpoints)
        self._discovery = Discovery(self.endpoints)

    def ready_member(self) -> Endpoint | None:
        """The usual case: the last member still works, and the list of members is recent."""
        endpoint = self.endpoints.current
        is_ready = not endpoint.failed_at and endpoint.trusted and (not self.learns or now() < self._learns_at)
        return endpoint if is_ready else None

    @abstractmethod
    def learn_members(self, seconds: float) -> Flow[None]: ...

    @abstractmethod
    def belongs_to_cluster(self, endpoint: Endpoint, seconds: float) -> Flow[bool]:
        """Whether a learned URL leads to this cluster. It may raise ConnectionFailed."""


class Search:
    """One request gets members from the manager until its deadline, as long as one of them may recover.

    If it `waits`, that includes a member whose port is closed. Otherwise, its first round ignores the backoff, so that
    it can fail at once."""

    def __init__(self, session: BaseSession, timeout: float, waits: bool = False) -> None:
        self.deadline = now() + timeout
        self.timeout = timeout
        self.attempt = timeout / 3 if timeout < 3 * FIRST_ATTEMPT_SECONDS else FIRST_ATTEMPT_SECONDS
        """The time after which a silent member is left. It doubles after each round with such a member."""
        self._session = session
        self._waits = self._obeys_backoff = waits
        self._tried: list[Endpoint] = []
        self._failures: dict[str, tuple[str, bool]] = {}
        """For each URL the reason, and whether it was unreachable."""
        self._is_worth_waiting = self._met_silence = False
        self._refusal: tuple[str, int] | None = None

    def next_attempt(self) -> Flow[tuple[Endpoint, float, float]]:
        """A member, the seconds for reaching it, and all that are left. Raises Unavailable with all reasons."""
        session = self._session
        while now() < self.deadline:
            if not self._tried:
                yield from session.learn_members(min(self.attempt, self.seconds_left()))
            if now() >= self.deadline:
                break
            endpoint = session.manager.admit(self._tried, self.attempt if self._obeys_backoff else 0.0)
            if endpoint is None:
                yield from self._wait()
                continue
            self._tried.append(endpoint)
            seconds = min(self.attempt, self.seconds_left())
            try:
                if endpoint.trusted or (yield from session.belongs_to_cluster(endpoint, seconds)):
                    left = self.seconds_left()
                    return endpoint, min(self.attempt, left), left
            except ConnectionFailed as failure:
                self.lost(endpoint, failure)
        raise self._error()

    def _wait(self) -> Flow[None]:
        if self._tried and not self._is_hopeless:
            if self._met_silence:
                self.attempt = min(2 * self.attempt, self.timeout)
            self._tried.clear()
            self._obeys_backoff, self._met_silence = True, False
            yield Sleep(min(ROUND_PAUSE_SECONDS, self.seconds_left()))
        elif self._session.endpoints.choose(self._tried) is None:
            raise self._error()
        else:
            yield from self._session.manager.pause(self.deadline)

    @property
    def _is_hopeless(self) -> bool:
        return not self._is_worth_waiting

    def _error(self) -> EtcdError:
        if self._refusal is not None:
            return EtcdError(*self._refusal)
        failures = self._failures.copy()
        for one in self._session.endpoints.known:  # other callers may have made the attempts
            if loss := self._session.manager.losses.get(one.url):
                failures.setdefault(one.url, (str(loss), not loss.refused))
        return Unavailable(
            "no member answered",
            reasons={url: reason for url, (reason, _) in failures.items()},
            unreachable=[url for url, (_, is_unreachable) in failures.items() if is_unreachable],
        )

    def seconds_left(self) -> float:
        """Always above 0, because sockets refuse other timeouts."""
        return max(self.deadline - now(), 0.001)

    def lost(self, endpoint: Endpoint, failure: ConnectionFailed) -> None:
        is_timeout = failure.silent or now() >= self.deadline  # etcd resets a stream at its `grpc-timeout`
        if not (is_timeout and self._serves_others(endpoint)):
            self._session.manager.lost(endpoint, failure)
        may_start = self._waits and (failure.hung_up or not failure.refused)  # a mapped port accepts, and hangs up
        self._is_worth_waiting |= may_start or failure.silent or isinstance(failure, ConnectionLost)
        self._met_silence |= failure.silent and not isinstance(failure, Postponed)
        self._note(endpoint, str(failure), not failure.refused)

    def overdue(self, endpoint: Endpoint) -> None:
        """The request stays open there, and the next member gets it, too."""
        if not self._serves_others(endpoint):
            endpoint.avoid(now())
        self._is_worth_waiting = self._met_silence = True
        self._note(endpoint, str(timed_out()), True)

    def failed(self, endpoint: Endpoint, reason: str, *, worth_waiting: bool, is_lost: bool = False) -> None:
        self._session.manager.declined(endpoint, reason, is_lost=is_lost)
        self._is_worth_waiting |= worth_waiting
        self._note(endpoint, reason, False)

    def refused(self, endpoint: Endpoint, text: str, code: int) -> None:
        """The request had no effect, and another member may accept it. If none does, this is the error."""
        self._refusal = text, code
        self.failed(endpoint, text, worth_waiting=False)

    def _serves_others(self, endpoint: Endpoint) -> bool:
        """Then a timeout means overload, which a failover of all callers would make worse."""
        return now() - endpoint.served_at < self.attempt / 2

    def _note(self, endpoint: Endpoint, reason: str, is_unreachable: bool) -> None:
        self._tried.append(endpoint)
        if now() < self.deadline or endpoint.url not in self._failures:  # the last attempt may have had no time
            self._failures[endpoint.url] = reason, is_unreachable
