"""The connection manager: it decides for all callers of a client which member they use, and when.

After a member is lost, one caller at a time tries it again, and the others wait for the result. They poll, so the
manager needs no lock, and works across threads, event loops, signal handlers and forks."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from math import inf
from typing import Final

from etcdpy.client.endpoints import LONGEST_BACKOFF_SECONDS, Endpoint, Endpoints, jitter
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.http import ConnectionFailed, Postponed
from etcdpy.client.log import logger

POLL_SECONDS: Final = 0.02
POLLS_PER_SECOND: Final = 5000
"""Of all callers together. Thousands of them poll less often."""


@dataclass(slots=True)
class _Probe:
    ends_at: float
    has_passed: bool | None = None
    dropped_at: float = inf


class Manager:
    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._probes: dict[str, _Probe] = {}
        self.losses: dict[str, ConnectionFailed] = {}
        """The last failure of each URL that is lost."""
        self.pollers = 0
        self.is_closed = False

    # The choice

    def admit(self, tried: Collection[Endpoint], patience: float) -> Endpoint | None:
        """The best of the other members whose backoff is over, or has lasted for `patience` seconds."""
        time = now()
        resting = [one for one in self._endpoints.known if not one.is_due(time, patience)]
        endpoint = self._endpoints.choose([*tried, *resting])
        if endpoint is not None and endpoint.failures:
            endpoint.claim(time)
        return endpoint

    @property
    def poll_seconds(self) -> float:
        return max(POLL_SECONDS, self.pollers / POLLS_PER_SECOND) * jitter()

    def pause(self, deadline: float) -> Flow[None]:
        """One step of a wait for another caller."""
        self.pollers += 1
        try:
            yield Sleep(max(min(self.poll_seconds, deadline - now()), 0.001))
        finally:
            self.pollers -= 1

    def back_off(self, seconds: float, deadline: float = inf) -> Flow[None]:
        """For a loop that retries: waits for these seconds, and then until a member may be tried."""
        yield Sleep(max(min(seconds, deadline - now()), 0.0))
        while now() < deadline and not any(one.is_due(now(), LONGEST_BACKOFF_SECONDS) for one in self._endpoints.known):
            yield from self.pause(deadline)

    def probe(self, endpoint: Endpoint, seconds: float, ask: Callable[[Endpoint, float], Flow[bool]]) -> Flow[bool]:
        """The result of `ask`. All callers share it for these seconds.

        The caller that asks drops it when its own request ends. If the member has served that, it has passed."""
        deadline = now() + seconds
        probe = self._probes.get(endpoint.url)
        if probe is None or now() >= probe.ends_at:
            probe = self._probes[endpoint.url] = _Probe(deadline)
            try:
                probe.has_passed = yield from ask(endpoint, seconds)
            except ConnectionFailed:
                probe.has_passed = False
            except GeneratorExit:
                probe.dropped_at = now()
                raise
        while probe.has_passed is None and now() < min(deadline, probe.ends_at):
            yield from self.pause(deadline)
        return bool(probe.has_passed) or endpoint.served_at >= probe.dropped_at

    # What the callers have seen

    def answered(self, endpoint: Endpoint, needed_leader: bool = True) -> None:
        """A member without a leader still serves some requests. It is not back because of these."""
        if needed_leader:
            endpoint.served_at = now()
        if self.losses and (needed_leader or endpoint.failures) and self.losses.pop(endpoint.url, None) is not None:
            logger().info("member %s is back", endpoint.url)
        if endpoint.failed_at or endpoint is not self._endpoints.current or not endpoint.has_answered:
            self._endpoints.answered(endpoint)

    def lost(self, endpoint: Endpoint, failure: ConnectionFailed) -> None:
        if not self.is_closed and not isinstance(failure, Postponed):
            endpoint.failed(now())
            self._report(endpoint, str(failure), failure.refused)

    def declined(self, endpoint: Endpoint, reason: str, *, is_lost: bool) -> None:
        """It has responded with an error. There is no backoff, because it may serve other kinds of requests."""
        endpoint.failures = 0
        endpoint.avoid(now())
        if is_lost:
            self._report(endpoint, reason, True)

    def _report(self, endpoint: Endpoint, reason: str, refused: bool) -> None:
        loss = ConnectionFailed(reason, sent=False, refused=refused)  # a traceback would keep the request alive
        is_news = self.losses.setdefault(endpoint.url, loss) is loss
        self.losses[endpoint.url] = loss
        if is_news:
            logger().warning("lost member %s: %s", endpoint.url, reason)
