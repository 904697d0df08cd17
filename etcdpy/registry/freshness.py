"""Finds the age of a copy that a watch keeps up to date.

A watch is silent while nothing changes, and so is a dead connection. So from time to time, the member that sends the
events must answer a quorum read. This proves that the member is in contact with the majority, and its answer contains
the store's index. When the watch has delivered everything up to this index, the copy is as new as the question.

The question is about a key that doesn't exist, because this answer is small. All copies of one client share it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Final, TypeVar
from weakref import WeakKeyDictionary

from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import Exchange, Flow, Open, Receive, Source, now
from etcdpy.client.http import ConnectionFailed, Request
from etcdpy.client.keys import path_of
from etcdpy.client.session import Session

T = TypeVar("T")

ASK_SECONDS: Final = 2.0
"""The time between two questions."""

LATE_SECONDS: Final = 1.0
"""A proof that is this late shows an outage."""

ANSWER_SECONDS: Final = 5.0
"""If the answer takes longer, the watch moves to another member. A busy member may need some seconds, and a
thousand new connections would not help it."""

LOST_SECONDS: Final = 10.0
"""The watch also moves if its member has no contact with the majority for this long."""

QUIET_SECONDS: Final = 0.02
"""After the answer, the earlier events have arrived if the watch is silent for this time."""

SILENCE_SECONDS: Final = 300.0
"""The watch itself replaces a silent stream, and then may have to read everything. The questions make this rarely
necessary: only if nothing but the stream is dead, and the TCP keep-alive doesn't notice it."""


@dataclass(slots=True)
class _Proof:
    """The last answers of one member to any copy of the client."""

    asked_at: float = 0.0
    index: int = 0
    """The store's index in the answer to the question at `asked_at`."""
    pending_until: float = 0.0
    """Until then, another copy waits for an answer."""
    failed_at: float = 0.0


_proofs: Final[WeakKeyDictionary[Session, defaultdict[str, _Proof]]] = WeakKeyDictionary()


class Due(Exception):
    """The copy is current up to `wakes_at`. The watch can go on."""


class Freshness:
    """`current_at` is the time at which the copy was last known to be current, or 0. `after_outage` gets the length of
    each time without a proof that is longer than usual."""

    def __init__(
        self, session: Session, directory: str, after_outage: Callable[[float], None] = lambda _: None
    ) -> None:
        self.current_at = 0.0
        self.wakes_at = inf
        self._after_outage = after_outage
        self._question = Request("GET", f"{path_of(directory)}/_?quorum=true")
        self._session = session
        self._proofs = _proofs.setdefault(session, defaultdict(_Proof))
        self._stream: Source | None = None
        self._opened_at = 0.0
        self._asks_at = 0.0
        self._claim: tuple[float, int] | None = None
        """The time of a question and the index in its answer, until the watch has delivered this index."""

    def observe(self, watching: Flow[T]) -> Flow[T]:
        """Runs the flow of a watch. While it waits for an event, the questions are asked.

        Raises ConnectionFailed if the stream ends. The watch would go on with another one. But meanwhile, the cluster
        may have lost its data, and may have reached the same index again. Raises Due after `wakes_at`."""
        try:
            effect = next(watching)
            while True:
                try:
                    if isinstance(effect, Receive) and effect.seconds > ASK_SECONDS:
                        result = yield from self._receive(effect.stream)
                    else:
                        result = yield effect
                except ConnectionFailed as failure:
                    if isinstance(effect, Open | Receive):
                        raise
                    effect = watching.throw(failure)
                else:
                    effect = watching.send(result)
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            watching.close()

    def expects(self, asked_at: float, index: int) -> None:
        """A member has answered a question, and this was the store's index."""
        self._claim = asked_at, index

    def heard(self, *, after_error: bool = False) -> None:
        """The cluster has shown that it works."""
        seconds = now() - self.current_at
        if self.current_at and (after_error or seconds > ASK_SECONDS + LATE_SECONDS):
            self._after_outage(seconds)

    def delivered(self, index: int) -> None:
        """The copy contains all events up to this index."""
        if self._claim and index >= self._claim[1]:
            self.heard()
            self.current_at, self._claim = self._claim[0], None

    def _receive(self, stream: Source) -> Flow[bytes | None]:
        if stream is not self._stream:
            self._stream, self._opened_at, self._asks_at, self._claim = stream, now(), 0.0, None
        deadline = now() + SILENCE_SECONDS
        while now() < deadline:
            if now() >= self._asks_at:
                yield from self._ask(stream.endpoint)
            line: bytes | None = yield Receive(
                stream, QUIET_SECONDS if self._claim else max(self._asks_at - now(), 0.0)
            )
            if line == b"" and not self._session.has_short_streams:
                raise ConnectionFailed("the member has ended the watch", sent=True)
            if line is not None:
                return line
            if self._claim:
                self.delivered(self._claim[1])
            if self.current_at >= self.wakes_at:
                raise Due
        return None

    def _ask(self, endpoint: Endpoint) -> Flow[None]:
        """Raises ConnectionFailed if the watch should move to another member."""
        proof = self._proofs[endpoint.url]
        self._asks_at = now() + ASK_SECONDS / 4
        if proof.asked_at < now() - ASK_SECONDS / 2 and now() > proof.pending_until:
            yield from self._prove(endpoint, proof)
        if proof.failed_at > self._opened_at or now() > max(self.current_at, self._opened_at) + LOST_SECONDS:
            endpoint.failed(now())
            raise ConnectionFailed("the member is out of contact", sent=True)
        if proof.asked_at > self.current_at:
            self.expects(proof.asked_at, proof.index)
            self._asks_at = max(self._asks_at, min(proof.asked_at + ASK_SECONDS, self.wakes_at))

    def _prove(self, endpoint: Endpoint, proof: _Proof) -> Flow[None]:
        asked = now()
        proof.pending_until = asked + ANSWER_SECONDS
        try:
            answer = yield Exchange(endpoint, self._question, ANSWER_SECONDS, ANSWER_SECONDS, ANSWER_SECONDS)
        except ConnectionFailed as failure:
            if failure.sent:  # otherwise, this client may be too busy to send it
                proof.failed_at = now()
        else:
            if answer.status in (200, 404):
                proof.asked_at, proof.index = asked, answer.store_index
        finally:
            proof.pending_until = 0.0
