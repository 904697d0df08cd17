"""Keeps all writes of this member from the request to the result.

    ask ──► asked ──┐
    ask_alone ──────┴──► due ──► waiting ──► answered
                          ▲         │
                          └─────────┘ lost with an earlier term

Commands wait in a `CommandQueue`, where clients take turns, until the `Window` has room for them. There is one list
for each later stage. In every stage, a write can time out or fail.

A proposal of term T can only become an entry of term T (`codec`: leaders drop proposals for another term), and
terms in the log never decrease. So when an entry of a later term is applied, an older proposal without a result is lost
for certain. It can be proposed again without the risk that it is applied twice. In this way, writes survive a change of
the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from math import inf
from typing import Any, Final

from cluster.codec import pack_commands, pack_value
from cluster.command_queue import Asked, CommandQueue, Done, ignore
from cluster.errors import ClusterError, RequestTooLarge
from cluster.window import MAX_WORK_SECONDS, Window
from raft.messages import ConfChange

MAX_BATCH_BYTES: Final = 1 << 20
"""Commands are combined into one proposal up to this size. A single command may be larger."""

MAX_COMMAND_BYTES: Final = 48 << 20
"""A command must fit into a record of the log and into a message to a peer. Otherwise, it would stop the member. The
limit of the API is not enough, because parsing can make text longer: in JSON, a byte that is not UTF-8 becomes
three."""

COMMAND_SECONDS: Final = 5e-6
"""About the time to apply a command for which the state machine expects none."""

_NEVER_LOST: Final = 1 << 64
"""A value above all terms, so the proposal never counts as lost."""


class Proposal:
    """One entry for the log, with the callbacks for its results. `term` is the term of the last attempt. `only_term` is
    the only term in which it may be proposed, or 0.

    `begun` is the time of the oldest request without a result. With several, `times` has that of each, because one
    may have waited much longer for its turn. It is infinite for a request that has timed out."""

    __slots__ = ("begun", "id", "only_term", "payload", "term", "times", "waiters")

    def __init__(self, id: int, payload: bytes | ConfChange, waiters: list[Done], begun: float) -> None:
        self.id = id
        self.payload = payload
        self.waiters = waiters
        self.begun = begun
        self.term = 0
        self.only_term = 0
        self.times = [begun]

    def take_old(self, begun_before: float) -> list[tuple[float, Done]]:
        """Gives up the requests before this time. Returns their times and callbacks."""
        old: list[tuple[float, Done]] = []
        for place, begun in enumerate(self.times):
            if begun < begun_before:
                old.append((begun, self.waiters[place]))
                self.times[place], self.waiters[place] = inf, ignore
        self.begun = min(self.times)
        return old


class _Own:
    """Marks the callback of a write that has no client."""

    def __init__(self, done: Done) -> None:
        self._done = done

    def __call__(self, result: Any) -> None:
        self._done(result)


class Proposals:
    """All unanswered writes of this member. `failed` counts those that ended with an error, and `failed_of_clients`
    those among them that had a client."""

    def __init__(
        self,
        first_id: int = 0,
        window: Window | None = None,
        expected_seconds: Callable[[Sequence[Any]], float] | None = None,
    ) -> None:
        """Proposal ids begin after `first_id`. It must be random, because no other member and no other run of this one
        may use the same ids. Without a `window`, all commands are due at once."""
        self.window = window
        self._expected_seconds = expected_seconds
        self.failed = self.failed_of_clients = 0
        self.last_id = first_id
        self._asked = CommandQueue()
        self._due: list[Proposal] = []
        self._waiting: dict[int, Proposal] = {}
        self._applied_term = 0

    def __len__(self) -> int:
        """The number of writes that wait for their result."""
        proposals = [*self._due, *self._waiting.values()]
        return self._asked.count + sum([len(one.times) - one.times.count(inf) for one in proposals])

    def has_slow_command(self, commands: Sequence[Any]) -> bool:
        expected = self._expected_seconds
        return expected is not None and any(expected([command]) > MAX_WORK_SECONDS for command in commands)

    def next_id(self) -> int:
        self.last_id = (self.last_id + 1) % (1 << 64)
        return self.last_id

    # Requests

    def ask(self, command: Any, done: Done, now: float, client: Hashable = None) -> Asked | None:
        """Adds a command. Waiting commands are combined into proposals. Returns None if it was refused at once."""
        packed = pack_value(command)
        if len(packed) > MAX_COMMAND_BYTES:
            done(RequestTooLarge())
            return None
        work = (
            COMMAND_SECONDS if self._expected_seconds is None else COMMAND_SECONDS + self._expected_seconds([command])
        )
        return self._asked.add(packed, _Own(done) if client is None else done, now, client, work)

    def ask_in_term(self, command: Any, done: Done, now: float, term: int) -> None:
        """Adds a command that waits neither for its turn nor for the window, and belongs to this term alone."""
        proposal_id = self.next_id()
        proposal = Proposal(proposal_id, pack_commands(proposal_id, [pack_value(command)]), [_Own(done)], now)
        proposal.only_term = term
        self._due.append(proposal)

    def ask_alone(self, proposal_id: int, payload: bytes | ConfChange, done: Done, now: float) -> None:
        """Adds a payload that can't be combined with others. Its id comes from `next_id`."""
        self._due.append(Proposal(proposal_id, payload, [_Own(done)], now))

    # Proposing

    @property
    def has_due(self) -> bool:
        """Whether anything is not proposed yet. The window may still hold it back."""
        return self._asked.count > 0 or len(self._due) > 0

    def take_due(self) -> Sequence[Proposal]:
        """Returns all due proposals in order. The caller must pass each one to `wait`, `postpone` or `refuse`."""
        if self.window is not None:
            self.window.end_rest()
        if not self._asked.count and not self._due:
            return ()
        due, self._due = self._due, []
        while self._asked.count:
            batch = self._take_batch()
            if not batch:
                break
            due.append(self._combine(batch))
        return due

    def _combine(self, batch: list[Asked]) -> Proposal:
        commands, waiters, times, work = [], [], [], 0.0
        for asked in batch:
            commands.append(asked.packed)
            waiters.append(asked.done)
            times.append(asked.begun)
            work += asked.work
        proposal_id = self.next_id()
        payload = pack_commands(proposal_id, commands)
        if self.window is not None:
            self.window.add(proposal_id, len(payload), work)
        proposal = Proposal(proposal_id, payload, waiters, min(times))
        proposal.times = times
        return proposal

    def _take_batch(self) -> list[Asked]:
        if self.window is None:
            return self._asked.take(MAX_BATCH_BYTES, inf, inf, inf)
        return self.window.take_from(self._asked, MAX_BATCH_BYTES)

    def refuse(self, proposal: Proposal, error: ClusterError) -> None:
        self._fail(proposal.waiters, error)

    def postpone(self, proposal: Proposal) -> None:
        """Makes the proposal due again, because raft didn't accept it."""
        self._due.append(proposal)

    # Waiting for the result

    def wait(self, proposal: Proposal, term: int) -> None:
        """Keeps a proposal until its entry is applied. It was proposed in this term."""
        proposal.term = term
        self._waiting[proposal.id] = proposal

    def repeat_lost(self, applied_term: int) -> None:
        """Makes waiting proposals of terms before `applied_term` due again, because they are lost."""
        if applied_term <= self._applied_term:
            return
        self._applied_term = applied_term
        lost = [proposal for proposal in self._waiting.values() if proposal.term < applied_term]
        for proposal in lost:
            del self._waiting[proposal.id]
        self._due += lost

    def never_repeat_waiting(self) -> None:
        """Call this when a snapshot has replaced entries. Waiting proposals may be among them, so they must never be
        repeated."""
        for proposal in self._waiting.values():
            proposal.term = _NEVER_LOST

    # Results, timeouts and errors

    def answer(self, proposal_id: int, results: Sequence[Any]) -> None:
        """Passes the results of an applied entry to its requests. There are none if another member proposed the entry,
        or if the requests have timed out."""
        proposal = self._waiting.pop(proposal_id, None)
        if proposal is None:
            return
        if self.window is not None:
            self.window.applied(proposal_id)
        for done, result in zip(proposal.waiters, results, strict=True):
            done(result)

    def refuse_change(self, packed_id: bytes, error: ClusterError) -> None:
        """Ends a waiting membership change that the leader has refused."""
        for proposal in list(self._waiting.values()):
            if isinstance(proposal.payload, ConfChange) and pack_value(proposal.id) == packed_id:
                self._fail(self._waiting.pop(proposal.id).waiters, error)

    def expire(self, begun_before: float, error: Callable[[float], ClusterError]) -> None:
        """Ends all writes that were requested before this time. `error` gets the time of a request."""
        for begun, done in self._take_old(begun_before):
            self._fail([done], error(begun))

    def fail_all(self, error: ClusterError) -> None:
        self._fail([done for _, done in self._take_old(inf)], error)

    def _take_old(self, begun_before: float) -> list[tuple[float, Done]]:
        """A proposal ends with its last request."""
        old = self._asked.take_old(begun_before)
        for proposal in [*self._due, *self._waiting.values()]:
            if proposal.begun < begun_before:
                old += proposal.take_old(begun_before)
        if old:
            self._due = [proposal for proposal in self._due if proposal.begun < inf]
            self._waiting = {id_: proposal for id_, proposal in self._waiting.items() if proposal.begun < inf}
        return old

    def _fail(self, waiters: Sequence[Done], error: ClusterError) -> None:
        self.failed += len(waiters)
        for done in waiters:
            self.failed_of_clients += int(not isinstance(done, _Own))
            done(error)
