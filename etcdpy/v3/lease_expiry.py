"""The leader proposes the end of expired leases, but of none whose renewal is only held up inside the cluster.

When a lease is due, the leader begins a *round*: it notes the time, and asks each member, including itself, to *settle*
(`renewals.py`). A member responds when all renewals that it has received are applied. After the round, the leases that
were due at the noted time are really abandoned, and the leader ends them.

A round doesn't wait for a member that is not connected, that is silent for an election timeout, or that can't settle
within the request timeout. Later rounds don't wait for it either, until it responds again.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from etcdpy.cluster_service import Node
from etcdpy.v3.commands import LeaseExpire, LeaseRenew
from etcdpy.v3.renewals import SETTLE
from etcdpy.v3.store.store import Store

EXPIRED_AT_ONCE: Final = 1000


class _Round:
    """`awaited` is None until the ReadIndex is done, and then has the members that have not settled."""

    def __init__(self, begun_ns: int) -> None:
        self.begun_ns = begun_ns
        self.awaited: set[int] | None = None


class LeaseExpiry:
    """The caller calls `check` at each tick. Waiting is counted in ticks, which a blocked event loop skips."""

    def __init__(
        self,
        node: Node,
        store: Store,
        election_seconds: float,
        tick_seconds: float,
        call_later: Callable[[float, Callable[[], None]], object],
    ) -> None:
        self._node = node
        self._store = store
        self._call_later = call_later
        self._election_seconds = election_seconds
        self._tick_seconds = tick_seconds
        self._term = 0
        self._leader_since_ns = 0
        self._round: _Round | None = None
        self._cleared_ns = 0  # the time of the last complete round
        self._late_ticks: dict[int, int] = {}  # for each member that owes a response
        self._postponements = 0
        self._is_busy = False  # a proposal is under way, or the next slice of work

    def check(self) -> None:
        node = self._node
        term = node.term if node.is_leader else 0
        if term != self._term:
            self._term, self._leader_since_ns = term, node.now_ns()
            self._round, self._cleared_ns, self._late_ticks = None, 0, {}
        if term:
            self._count_tick()
            self._work()

    @property
    def _leads(self) -> bool:
        return self._node.is_leader and self._node.term == self._term

    def _work(self) -> None:
        if self._is_busy or not self._leads:
            return
        leases, now_ns = self._store.keys.leases, self._node.now_ns()
        if leases.await_time:
            self._propose(LeaseRenew([]))  # any command brings the time
        elif leases.has_due(self._cleared_ns):
            if ids := self._due(self._cleared_ns):
                self._propose(LeaseExpire(ids))
            else:
                self._continue_soon()
        elif self._round is None and leases.has_due(now_ns):
            if self._due(now_ns):
                self._round = _Round(now_ns)
                self._node.read_index(partial(self._ask_all, self._round))
            else:
                self._continue_soon()

    def _due(self, now_ns: int) -> list[int]:
        election_ns = int(self._election_seconds * 1e9)
        return self._store.keys.leases.due(now_ns, self._leader_since_ns, election_ns, EXPIRED_AT_ONCE)

    def _propose(self, command: LeaseRenew | LeaseExpire) -> None:
        self._is_busy = True
        self._node.propose_as_leader(command, self._applied)

    def _applied(self, result: Any) -> None:
        """After a failure, the next tick tries again."""
        self._is_busy = False
        if not isinstance(result, Exception):
            self._continue_soon()

    def _continue_soon(self) -> None:
        """Many leases take several slices, which don't wait for ticks."""
        if self._store.keys.leases.has_due(self._node.now_ns()):
            self._is_busy = True
            self._call_later(0, self._continue)

    def _continue(self) -> None:
        self._is_busy = False
        self._work()

    # Rounds

    def _ask_all(self, round_: _Round, failure: Exception | None) -> None:
        """The ReadIndex before this waits while the leader's own disk hangs, and no renewal can succeed."""
        if self._round is not round_:
            return
        if failure is not None:
            self._round = None
            return
        node = self._node
        round_.awaited = set(node.reachable()) if node.can_call else {node.status.member_id}
        for member_id in sorted(round_.awaited):
            self._late_ticks.setdefault(member_id, 0)
            self._ask(round_, member_id)
        self._end_round()

    def _ask(self, round_: _Round, member_id: int) -> None:
        self._node.calls.call(member_id, SETTLE, None, partial(self._settled, round_, member_id))

    def _settled(self, round_: _Round, member_id: int, response: Any) -> None:
        if isinstance(response, Exception):
            return
        self._late_ticks.pop(member_id, None)
        if round_.awaited is not None:
            round_.awaited.discard(member_id)
        self._end_round()

    def _count_tick(self) -> None:
        """No time counts while the others may be applying a slow command."""
        postponements, self._postponements = self._postponements, self._node.postponements
        round_ = self._round
        if round_ is None or round_.awaited is None:
            return
        for member_id in sorted(round_.awaited):
            self._late_ticks[member_id] = self._late_ticks.get(member_id, 0) + (postponements == self._postponements)
            self._ask(round_, member_id)  # a call may get lost
        self._end_round()

    def _is_away(self, member_id: int) -> bool:
        node, seconds = self._node, self._late_ticks.get(member_id, 0) * self._tick_seconds
        if member_id == node.status.member_id:
            return False
        is_silent = min(seconds, node.silent_seconds(member_id)) > self._election_seconds
        return is_silent or seconds > node.request_timeout

    def _end_round(self) -> None:
        round_ = self._round
        if round_ is not None and round_.awaited is not None and all(map(self._is_away, round_.awaited)):
            self._round, self._cleared_ns = None, round_.begun_ns
            self._work()
