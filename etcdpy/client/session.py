"""Sends one request to the cluster, and tries other members after a failure.

**Reads** go to one member after the other until one answers. **Writes** are repeated only if no byte was sent, because
otherwise they could take effect twice. The client regularly gets the list of members from the cluster."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from typing import Any, Final

from etcdpy.client.endpoints import Endpoint, Endpoints
from etcdpy.client.errors import EtcdError, NoV2Api, Unavailable, UnknownOutcome, from_body
from etcdpy.client.flow import Exchange, Flow, Open, Sleep, Stream, now
from etcdpy.client.http import Answer, ConnectionFailed, Request
from etcdpy.client.schemes import explain

LEARN_EVERY_SECONDS: Final = 30.0
LEARN_AGAIN_SECONDS: Final = 2.0
"""The pause after a failed attempt."""

FIRST_ATTEMPT_SECONDS: Final = 2.0
ROUND_PAUSE_SECONDS: Final = 0.1
"""The pause after all members were tried, for example while there is no leader."""

MEMBERS: Final = Request("GET", "/v2/members")
MEMBERS_FOR_ANYBODY: Final = Request("GET", "/v2/members", anonymous=True)

REFUSALS: Final = ("too many requests", "no space left", "request is too large", "space exceeded", "not capable")
"""These texts in an error mean that the write had no effect. After any other error, this is unknown."""

NO_V2_API: Final = "the store has no v2 API: start its members with --enable-v2 (etcd 3.6 and later have none)"


class Session:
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
        self.login = None if username is None else (username, password or "")
        self.token = ""
        """What the v3 API gave for the login. See `gateway.py`."""
        self.credentials = ""
        if username is not None:
            secret = base64.b64encode(f"{username}:{password or ''}".encode("utf-8", "surrogateescape")).decode()
            self.credentials = f"Authorization: Basic {secret}\r\n"
        self.has_short_streams = False
        """This server has lost a stream that began with an old event. etcd has this bug."""
        self._cluster_id = b""
        self._learns_at = 0.0 if learns else float("inf")

    @property
    def knows_cluster(self) -> bool:
        """Whether a member has listed the members with the v2 API."""
        return bool(self._cluster_id)

    def ask(self, request: Request, timeout: float | None = None) -> Flow[Answer]:
        """Returns the first answer of a member. Raises Unavailable, UnknownOutcome, NoV2Api, or the error of a refused
        write."""
        search = _Search(self, self.timeout if timeout is None else timeout)
        while True:
            endpoint = yield from search.next_member()
            left = search.seconds_left()
            attempt = min(search.attempt, left)
            try:
                answer: Answer = yield Exchange(endpoint, request, attempt, left if request.writes else attempt, left)
            except ConnectionFailed as unexplained:
                failure = yield from explain(endpoint, unexplained)
                if failure.sent and request.writes:
                    endpoint.failed(now())
                    raise UnknownOutcome("the write may have happened", cause=f"{endpoint.url}: {failure}") from None
                search.lost(endpoint, failure)
                continue
            if search.lacks_v2(endpoint, request, answer):
                continue
            if answer.status < 500:
                self.endpoints.answered(endpoint)
                return answer
            error = from_body(answer.status, answer.json())
            if request.writes and any(text in f"{error.message} {error.cause}" for text in REFUSALS):
                raise error
            if request.writes:
                cause = error.cause or error.message
                raise UnknownOutcome("the write may have happened", error.code, cause, error.index)
            search.failed(endpoint, str(error), worth_waiting=True)

    def ask_json(self, request: Request) -> Flow[Any]:
        """Returns the JSON of an answer outside of `/v2/keys`. Raises an exception for an error response."""
        answer = yield from self.ask(request)
        body = answer.json()
        if answer.status >= 400 or not (request.writes or isinstance(body, dict)):
            raise from_body(answer.status, body)
        return body

    def open(self, request: Request, timeout: float | None = None) -> Flow[Stream]:
        """Returns a stream from the first member that starts one. Raises Unavailable and NoV2Api."""
        search = _Search(self, self.timeout if timeout is None else timeout)
        while True:
            endpoint = yield from search.next_member()
            try:
                stream: Stream = yield Open(endpoint, request, min(search.attempt, search.seconds_left()))
            except ConnectionFailed as failure:
                search.lost(endpoint, (yield from explain(endpoint, failure)))
                continue
            if search.lacks_v2(endpoint, request, stream.answer):
                stream.close()
                continue
            if stream.answer.status < 500:
                self.endpoints.answered(endpoint)
                return stream
            stream.close()
            search.failed(endpoint, f"HTTP status {stream.answer.status}", worth_waiting=True)

    def learn_members(self, seconds: float) -> Flow[None]:
        """Updates the list of members from time to time. Errors are ignored here, because the following request reports
        them."""
        if now() < self._learns_at:
            return
        self._learns_at = now() + LEARN_AGAIN_SECONDS
        endpoint = self.endpoints.choose(now())
        if endpoint is None or not endpoint.trusted:
            return
        try:
            answer: Answer = yield Exchange(endpoint, MEMBERS, seconds, seconds, seconds)
        except ConnectionFailed:
            endpoint.failed(now())
            return
        endpoint.has_answered = True
        members = answer.json()
        if answer.status != 200 or not isinstance(members, dict) or not answer.cluster_id:
            endpoint.failed(now())  # this is no member of a cluster
            return
        self._cluster_id = answer.cluster_id
        self.endpoints.learn(url for member in members["members"] for url in member["clientURLs"] or ())
        self._learns_at = now() + LEARN_EVERY_SECONDS

    def belongs_to_cluster(self, endpoint: Endpoint, seconds: float) -> Flow[bool]:
        """Whether a learned URL leads to this cluster. Members may advertise URLs like http://localhost:2379, where
        another cluster may answer. So the first request doesn't contain the user's password."""
        if endpoint.trusted:
            return True
        try:
            answer: Answer = yield Exchange(endpoint, MEMBERS_FOR_ANYBODY, seconds, seconds, seconds)
        except ConnectionFailed:
            endpoint.failed(now())
            return False
        endpoint.trusted = answer.status == 200 and answer.cluster_id == self._cluster_id
        if not endpoint.trusted:
            self.endpoints.forget(endpoint)
        return endpoint.trusted


class _Search:
    """The search for a member that answers. It tries all members repeatedly, as long as one of them may recover."""

    def __init__(self, session: Session, timeout: float) -> None:
        self.deadline = now() + timeout
        self._timeout = timeout
        self.attempt = min(timeout / 3, FIRST_ATTEMPT_SECONDS)
        """The time to wait for one member before the next one is asked. It doubles after each round over all members,
        because a large answer may take long."""
        self._session = session
        self._tried: list[Endpoint] = []
        self._failures: dict[str, str] = {}
        self._unreachable: set[str] = set()
        self._without_v2 = ""
        self._is_worth_waiting = False

    def next_member(self) -> Flow[Endpoint]:
        """Raises Unavailable with the reasons for all tried members."""
        session = self._session
        yield from session.learn_members(self.attempt)
        while now() < self.deadline:
            endpoint = session.endpoints.choose(now(), self._tried)
            if endpoint is None:
                if not self._is_worth_waiting or self._store_lacks_v2:
                    break
                self._tried.clear()
                self.attempt = min(2 * self.attempt, self._timeout)
                yield Sleep(ROUND_PAUSE_SECONDS)
                continue
            self._tried.append(endpoint)
            if (yield from session.belongs_to_cluster(endpoint, self.attempt)):
                return endpoint
        raise self._error()

    @property
    def _store_lacks_v2(self) -> bool:
        """If some members are known to have the v2 API, they may come back."""
        return bool(self._without_v2) and not self._session.knows_cluster

    def _error(self) -> EtcdError:
        if self._store_lacks_v2:
            return NoV2Api(f"{self._without_v2}: {NO_V2_API}")
        return Unavailable("no member answered", reasons=self._failures, unreachable=self._unreachable)

    def seconds_left(self) -> float:
        """Always above 0, because sockets refuse other timeouts."""
        return max(self.deadline - now(), 0.001)

    def lacks_v2(self, endpoint: Endpoint, request: Request, answer: Answer) -> bool:
        """Whether the request needs the v2 API, and the member has none. This counts as its failure."""
        if not (answer.is_unknown_route and request.target.startswith("/v2/")):
            return False
        self._without_v2 = endpoint.url
        self.failed(endpoint, NO_V2_API, worth_waiting=False)
        return True

    def lost(self, endpoint: Endpoint, failure: ConnectionFailed) -> None:
        self.failed(endpoint, str(failure), worth_waiting=failure.silent)
        if not failure.refused:
            self._unreachable.add(endpoint.url)

    def failed(self, endpoint: Endpoint, reason: str, *, worth_waiting: bool) -> None:
        endpoint.failed(now())
        self._unreachable.discard(endpoint.url)
        self._failures[endpoint.url] = reason
        self._is_worth_waiting |= worth_waiting
