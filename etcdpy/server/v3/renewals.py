"""The way of a lease's renewal from any member into the log.

    stream ──► renew ──► batch ══ call "renew" ══► leader: authorize, propose, apply ══► TTLs ──► stream

The member calls the leader (`cluster/calls.py`), so its own disk and its own log play no part. The leader's command
passes all waiting writes, and it responds once the command is applied. So a deposed leader confirms nothing.

One batch is under way at a time. A single renewal leaves at once, and those that arrive meanwhile form the next batch,
in which clients take turns. A batch is sent again if the leader changes or doesn't respond. That is safe, because a
repeated renewal only makes a lease live a little longer.

Members of version 0.3 know no calls. While the cluster has some, this member does the leader's part itself, with a
ReadIndex and an ordinary proposal.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from cluster.errors import LeaderChanged, RequestTimeout, Stopped, TooManyRequests
from etcdpy.server.cluster_service import Node
from etcdpy.server.v3.commands import LeaseRenew, from_row
from etcdpy.server.v3.errors import ErrorKind, RequestError
from etcdpy.server.v3.service import as_request_error
from etcdpy.server.v3.store.store import Store

RENEW: Final = "renew"
"""The request is a list of `[login, id]`. The response is `[revision, results]`, with a TTL or an error's
`[code, message]` for each renewal. It is None if the caller must try again."""

SETTLE: Final = "settle"
"""The response comes when all renewals that have reached the member so far have their result (`lease_expiry.py`)."""

MAX_BATCH: Final = 1000

CROWDED: Final = 20_000
"""With this many open renewals, streams wait for their responses before they read more. With ten times as many, clients
that hold more than a batch are refused."""

POLLS_PER_ELECTION: Final = 20
"""Time is counted in polls, so that a blocked event loop causes no timeouts."""

READING_TURNS: Final = 4
READING_SECONDS: Final = 0.002
"""After a slow command, renewals may wait in sockets. They need a few turns of the event loop to get here."""

Authorize: TypeAlias = Callable[[Any, int], None]
"""Gets a login and the id of a lease. Raises RequestError unless the present state allows this renewal."""


class Renewed(NamedTuple):
    """`ttl` is 0 if there is no such lease. As in etcd, the revision is that before the renewal."""

    revision: int
    ttl: int


class _Renewal:
    """`done` is None once it has its result."""

    __slots__ = ("client", "done", "id", "login", "number", "poll")

    def __init__(
        self, id: int, login: Any, client: Hashable, done: Callable[[Any], None], number: int, poll: int
    ) -> None:
        self.id = id
        self.login = login
        self.client = client
        self.done: Callable[[Any], None] | None = done
        self.number = number
        self.poll = poll


class _Batch(NamedTuple):
    renewals: list[_Renewal]
    to: int
    poll: int


class Renewals:
    """The renewals that this member has received, and the leader's part of all renewals."""

    def __init__(
        self,
        node: Node,
        store: Store,
        authorize: Authorize,
        call_later: Callable[[float, Callable[[], None]], object],
        election_seconds: float,
    ) -> None:
        self._node = node
        self._member_id = node.status.member_id
        self._store = store
        self._authorize = authorize
        self._call_later = call_later
        self._poll_seconds = election_seconds / POLLS_PER_ELECTION
        self._timeout_polls = int(node.request_timeout / self._poll_seconds)
        self._polls = 0
        self._is_polling = False
        self._count = 0
        self._open: deque[_Renewal] = deque()  # in the order of arrival, from the oldest one without a result
        self._waiting: dict[Hashable, deque[_Renewal]] = {}  # the client whose turn it is comes first
        self._under_way: _Batch | None = None
        self._settling: deque[tuple[int, Callable[[Any], None]]] = deque()
        node.calls.serve(RENEW, self._serve)
        node.calls.serve(SETTLE, lambda _, respond: self._settle(respond, READING_TURNS))

    @property
    def is_crowded(self) -> bool:
        return len(self._open) >= CROWDED

    def renew(self, id: int, login: Any, client: Hashable, done: Callable[[Renewed | RequestError], None]) -> None:
        """`login` is a msgpack value for `authorize`, and `client` identifies the connection."""
        lane = self._waiting.get(client)
        if lane is None:
            lane = self._waiting[client] = deque()
        elif len(lane) > MAX_BATCH and len(self._open) >= 10 * CROWDED:
            done(as_request_error(TooManyRequests()))
            return
        self._count += 1
        renewal = _Renewal(id, login, client, done, self._count, self._polls)
        lane.append(renewal)
        self._open.append(renewal)
        if not self._is_polling:
            self._is_polling = True
            self._call_later(self._poll_seconds, self._poll)
        self._send()

    # Batches

    def _target(self) -> int:
        return self._node.lead if self._node.can_call else self._member_id

    def _send(self) -> None:
        if self._under_way is not None or not self._waiting or not (to := self._target()):
            return
        renewals = self._take_turns()
        if not renewals:
            return
        batch = self._under_way = _Batch(renewals, to, self._polls)
        request = [(renewal.login, renewal.id) for renewal in renewals]
        self._node.calls.call(to, RENEW, request, lambda response: self._responded(batch, response))

    def _take_turns(self) -> list[_Renewal]:
        taken: list[_Renewal] = []
        while self._waiting and len(taken) < MAX_BATCH:
            client = next(iter(self._waiting))
            share = max((MAX_BATCH - len(taken)) // len(self._waiting), 1)
            lane = self._waiting.pop(client)
            for _ in range(min(share, len(lane))):
                if (renewal := lane.popleft()).done is not None:
                    taken.append(renewal)
            if lane:
                self._waiting[client] = lane
        return taken

    def _responded(self, batch: _Batch, response: Any) -> None:
        """A late response counts, too: on a slow link, all may be late."""
        if response is None or isinstance(response, Exception):
            if self._under_way is batch:
                self._under_way = batch._replace(to=0)  # the next poll sends it again
            return
        revision, results = response
        for renewal, result in zip(batch.renewals, results, strict=True):
            is_ttl = isinstance(result, int)
            _finish(renewal, from_row(Renewed, (revision, result)) if is_ttl else RequestError(ErrorKind(*result)))
        if self._under_way is batch:
            self._under_way = None
        self._forget_finished()
        self._send()

    def _poll(self) -> None:
        self._polls += 1
        for renewal in list(self._open) if self._is_overdue() else ():
            if self._polls - renewal.poll > self._timeout_polls:
                _finish(renewal, as_request_error(RequestTimeout()))
        self._forget_finished()
        batch = self._under_way
        if batch is not None and (
            not batch.to or batch.to != self._target() or self._polls - batch.poll > POLLS_PER_ELECTION
        ):
            self._under_way = None
            for renewal in reversed(batch.renewals):
                self._waiting.setdefault(renewal.client, deque()).appendleft(renewal)
        self._is_polling = bool(self._open)
        if self._is_polling:
            self._call_later(self._poll_seconds, self._poll)
            self._send()
        else:
            self._under_way = None
            self._waiting.clear()

    def _is_overdue(self) -> bool:
        return bool(self._open) and self._polls - self._open[0].poll > self._timeout_polls

    def _forget_finished(self) -> None:
        while self._open and self._open[0].done is None:
            self._open.popleft()
        while self._settling and (not self._open or self._open[0].number > self._settling[0][0]):
            self._settling.popleft()[1](True)

    def _settle(self, respond: Callable[[Any], None], turns: int) -> None:
        if turns:
            self._call_later(READING_SECONDS, lambda: self._settle(respond, turns - 1))
        else:
            self._settling.append((self._count, respond))
            self._forget_finished()

    # The leader's part

    def _serve(self, request: Sequence[Any], respond: Callable[[Any], None]) -> None:
        """The log has renewals without their users. So these are checked here, on a state that is current."""
        if not all(type(id) is int for _, id in request):
            raise TypeError("the id of a lease must be a number")
        as_leader = self._node.can_call
        execute = partial(self._execute, request, respond, as_leader)  # compiled, a closure would be a reference cycle
        if as_leader:
            self._node.as_leader(execute)
        else:
            self._node.read_index(execute)

    def _execute(
        self, request: Sequence[Any], respond: Callable[[Any], None], as_leader: bool, failure: Exception | None
    ) -> None:
        revision = self._store.revision
        refusals = [_row(failure) if failure else self._refusal(login, id) for login, id in request]
        ids = list({id: None for (_, id), refusal in zip(request, refusals, strict=True) if refusal is None})
        finish = partial(_respond, request, respond, as_leader, revision, refusals, ids)
        if not ids:
            finish(failure or [])
        elif as_leader:
            self._node.propose_as_leader(LeaseRenew(ids), finish)
        else:
            self._node.propose(LeaseRenew(ids), finish, self)

    def _refusal(self, login: Any, id: int) -> tuple[int, str] | None:
        try:
            self._authorize(login, id)
        except RequestError as refusal:
            return _row(refusal)
        return None


def _respond(
    request: Sequence[Any],
    respond: Callable[[Any], None],
    as_leader: bool,
    revision: int,
    refusals: list[Any],
    ids: list[Any],
    result: Any,
) -> None:
    if as_leader and isinstance(result, (LeaderChanged, Stopped)):
        respond(None)
        return
    found = dict(zip(ids, [_row(result)] * len(ids) if isinstance(result, Exception) else result, strict=True))
    respond([revision, [refusal or found[id] for (_, id), refusal in zip(request, refusals, strict=True)]])


def _row(failure: Exception) -> tuple[int, str]:
    kind = as_request_error(failure).kind
    return kind.code, kind.message


def _finish(renewal: _Renewal, result: Renewed | RequestError) -> None:
    done, renewal.done = renewal.done, None
    if done is not None:
        done(result)
