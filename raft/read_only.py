"""Linearizable reads without a log entry, called ReadIndex (thesis, section 6.4).

A read gets the leader's commit index as its read index, after a majority has confirmed that the leader is still the
leader. The majority must confirm it *after* the read arrived. All waiting reads share one round of heartbeats. The
rounds are numbered. A heartbeat has the number of the newest round, and its answer confirms this round and all earlier
ones.

A majority is enough, so a round may begin with the followers that were the quickest last time. With three members, that
halves the messages. If they don't answer soon, the others are asked, too. Then, and after each regular heartbeat,
those that answer first become the quickest.

A follower sends all its waiting reads in one request, under a number that it never uses again. So a late answer to an
old request can't confirm a new one (etcd-io/raft 397).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from raft.quorum import committed_index

_NUMBER_BYTES: Final = 8
_NUMBER_MASK: Final = (1 << 64) - 1


def pack_number(number: int) -> bytes:
    return number.to_bytes(_NUMBER_BYTES, "big")


def unpack_number(context: bytes) -> int:
    """The number in `context`, or 0 if it has none."""
    return int.from_bytes(context, "big") if len(context) == _NUMBER_BYTES else 0


class ReadRequest(NamedTuple):
    """A read that the leader must confirm. The answer to `sender` contains `context`."""

    sender: int
    context: bytes


class Round(NamedTuple):
    number: int
    read_index: int
    requests: list[ReadRequest]


class ReadRounds:
    """The reads of a leader. `number` is that of the newest round since it became the leader. While that round is
    open, `unasked` are the voters that have got no heartbeat for it."""

    __slots__ = ("_confirmed", "_open", "_open_requests", "_quickest", "number", "unasked", "waiting")

    def __init__(self) -> None:
        self.number = 0
        self.waiting: list[ReadRequest] = []
        self.unasked: list[int] = []
        self._quickest: list[int] = []  # with the leader, they were a majority; empty if unknown
        self._open: deque[Round] = deque()
        self._open_requests = 0
        self._confirmed: dict[int, int] = {}  # the last round that each member has confirmed

    def __len__(self) -> int:
        """The number of reads without an answer."""
        return len(self.waiting) + self._open_requests

    @property
    def context(self) -> bytes:
        """The context for heartbeats. It is empty if no round is open."""
        return pack_number(self.number) if self._open else b""

    def begin(self, commit: int, other_voters: Sequence[int] = ()) -> None:
        """Starts a round for all waiting reads. Heartbeats that were sent earlier don't count for it."""
        self.number += 1
        self.unasked = list(other_voters)
        self._open.append(Round(self.number, commit, self.waiting))
        self._open_requests += len(self.waiting)
        self.waiting = []

    def ask_all(self) -> list[int]:
        """Removes and returns all of `unasked`. The next answers show anew who is the quickest."""
        asked, self.unasked, self._quickest = self.unasked, [], []
        return asked

    def ask_quickest(self) -> list[int]:
        """Removes and returns the quickest of `unasked`, or all if these are unknown."""
        if not self._quickest:
            return self.ask_all()
        asked = [voter for voter in self.unasked if voter in self._quickest]
        for voter in asked:
            self.unasked.remove(voter)
        return asked

    def confirm(self, member: int, number: int) -> None:
        """Records that `member` has answered a heartbeat with `number`. Numbers of future rounds are ignored."""
        if self._confirmed.get(member, 0) < number <= self.number:
            self._confirmed[member] = number

    def take_confirmed(self, voters: Sequence[int], own: int) -> list[Round]:
        """Removes and returns the rounds that a majority has confirmed. The leader itself, `own`, always counts."""
        confirmed = self._confirmed
        number = committed_index([self.number if voter == own else confirmed.get(voter, 0) for voter in voters])
        rounds = []
        while self._open and self._open[0].number <= number:
            rounds.append(self._open.popleft())
            self._open_requests -= len(rounds[-1].requests)
        if rounds and not self._quickest:
            self._quickest = [voter for voter in voters if voter != own and confirmed.get(voter, 0) >= number]
        if not self._open:
            self.unasked = []
        return rounds

    def take_all(self) -> list[ReadRequest]:
        """Removes and returns all requests, because this member is no longer the leader."""
        requests = [request for round_ in self._open for request in round_.requests] + self.waiting
        self.number = 0
        self.waiting = []
        self.unasked = []
        self._open.clear()
        self._open_requests = 0
        self._confirmed.clear()
        return requests


class ForwardedReads:
    """The reads of a follower: those that wait for the next Ready, and those that were sent to the leader.

    `first_number` must be different at each start of the member, so it is random.
    """

    __slots__ = ("_number", "_old", "_sent", "_ticks", "waiting")

    def __init__(self, first_number: int) -> None:
        self._number = first_number
        self.waiting: list[bytes] = []
        self._sent: dict[int, list[bytes]] = {}
        self._old: dict[int, list[bytes]] = {}
        self._ticks = 0

    def begin(self) -> bytes:
        """Returns the context of a new request to the leader, which contains all waiting reads."""
        self._number = (self._number + 1) & _NUMBER_MASK
        self._sent[self._number] = self.waiting
        self.waiting = []
        return pack_number(self._number)

    def take(self, context: bytes) -> Sequence[bytes]:
        """Removes and returns the reads of the request with this context. Empty if it was answered or dropped
        before."""
        number = unpack_number(context)
        return self._sent.pop(number, None) or self._old.pop(number, None) or ()

    def tick(self, timeout_ticks: int) -> list[bytes]:
        """Removes and returns the reads that have waited too long for an answer: one to two times `timeout_ticks`."""
        self._ticks += 1
        if self._ticks % timeout_ticks:
            return []
        return self._take_old()

    def _take_old(self) -> list[bytes]:
        overdue = [context for contexts in self._old.values() for context in contexts]
        self._old, self._sent = self._sent, {}
        return overdue

    def take_all(self) -> list[bytes]:
        """Removes and returns all reads, because the leader has changed."""
        overdue = self._take_old() + self._take_old() + self.waiting
        self.waiting = []
        return overdue
