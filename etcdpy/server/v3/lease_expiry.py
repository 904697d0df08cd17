"""The leader proposes the end of expired leases, but of none whose renewal is only held up inside the cluster.

The leader *reports* in the log up to which time clients could renew, and its outages (`outages.py`). Only reported
time ends a lease. It reports after an outage, in each round, and at growing intervals while a lease has not been
renewed since the election, because the next term gives the unreported time back to such a lease.

When a lease is due, the leader begins a *round*: it reports the time, and asks each member, including itself, to
*settle* (`renewals.py`). A member responds when all renewals that it has received are applied. After the round, the
leases that were due at the reported time are really abandoned, and the leader ends them.

A round doesn't wait for a member that is not connected, that is silent for an election timeout, or that can't settle
within the request timeout. Later rounds don't wait for it either, until it responds again.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from cluster.members.cluster_version import Version
from etcdpy.server.cluster_service import Node
from etcdpy.server.v3.commands import LeaseExpire, LeaseRenew, LeaseTime
from etcdpy.server.v3.outages import Outages
from etcdpy.server.v3.renewals import SETTLE
from etcdpy.server.v3.state_machine import COUNTS_TIME_SINCE
from etcdpy.server.v3.store.store import Store

EXPIRED_AT_ONCE: Final = 1000

UNREPORTED_SHARE: Final = 1 / 8
"""Of the age of a term. This makes about 80 reports in its first hour."""


class _Round:
    """`awaited` is None until the report is done, and then has the members that have not settled."""

    def __init__(self, begun_ns: int) -> None:
        self.begun_ns = begun_ns
        self.awaited: set[int] | None = None


class LeaseExpiry:
    """The caller calls `check` at each tick. Waiting is counted in ticks, which a blocked event loop skips. A member
    may lead for seconds before and after it `has_open_ports` for clients, which is an outage."""

    def __init__(
        self,
        node: Node,
        store: Store,
        election_seconds: float,
        tick_seconds: float,
        call_later: Callable[[float, Callable[[], None]], object],
        is_corrupt: Callable[[], bool] = lambda: False,
    ) -> None:
        """As in etcd, no lease ends while the cluster `is_corrupt`: its client could get no new one."""
        self.has_open_ports = True
        self._is_corrupt = is_corrupt
        self._node = node
        self._store = store
        self._call_later = call_later
        self._election_seconds = election_seconds
        self._tick_seconds = tick_seconds
        self._term = 0
        self._leader_since_ns = 0
        self._election_ns = int(election_seconds * 1e9)
        self._outages = Outages(node, self._election_ns)
        self._report_at_ns: int | None = None
        self._resumed_ns = 0  # when this process saw its first leader, or the end of its last outage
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
            self._outages, self._report_at_ns = Outages(node, self._election_ns), self._leader_since_ns
        self._store.keys.leases.leader_clock = node.now_ns if term else None
        if not self._resumed_ns and node.lead:
            self._resumed_ns = node.now_ns()
        if term:
            self._count_tick()
            self._work()

    @property
    def _leads(self) -> bool:
        return self._node.is_leader and self._node.term == self._term

    @property
    def _can_report(self) -> bool:
        return Version.parse(self._node.cluster_version) >= COUNTS_TIME_SINCE

    def _work(self) -> None:
        if not self._leads:
            return
        leases, outages = self._store.keys.leases, self._outages
        refuses = not self.has_open_ports or self._node.disk.refuses_all
        outages.observe(refuses)
        if self._is_busy or refuses:
            return
        if not len(leases):
            outages.unreported_ns = 0
        elif leases.await_time:
            self._propose(LeaseRenew([]))  # any command brings the time
        elif outages.unreported_ns:
            self._resumed_ns = outages.served_ns
            self._report(None)
        elif not self._is_corrupt():
            self._is_busy = True
            self._node.as_leader(self._let_time_pass)  # until then, the deadlines may be those of the last term

    def _let_time_pass(self, failure: Exception | None) -> None:
        self._is_busy = False
        leases, outages = self._store.keys.leases, self._outages
        if failure is not None or outages.unreported_ns:
            return
        if leases.await_time:
            self._work()
        elif leases.has_due(self._cleared_ns):
            if ids := self._due(self._cleared_ns):
                self._propose(LeaseExpire(ids))
            else:
                self._continue_soon()
        elif self._round is not None:
            return
        elif leases.has_due(outages.served_ns):
            self._begin_round()
        elif self._report_at_ns is not None and self._report_at_ns <= outages.served_ns and self._can_report:
            self._report_regularly()

    def _due(self, now_ns: int) -> list[int]:
        leases, resumed_ns = self._store.keys.leases, 0 if self._can_report else self._resumed_ns
        return leases.due(now_ns, self._leader_since_ns, self._election_ns, EXPIRED_AT_ONCE, resumed_ns)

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
        if self._store.keys.leases.has_due(self._outages.served_ns):
            self._is_busy = True
            self._call_later(0, self._continue)

    def _continue(self) -> None:
        self._is_busy = False
        self._work()

    # Reports

    def _report_regularly(self) -> None:
        leases, now_ns = self._store.keys.leases, self._outages.served_ns
        self._report_at_ns = None
        if leases.has_prolonged():
            self._report_at_ns = now_ns + int((now_ns - self._leader_since_ns) * UNREPORTED_SHARE)
            self._report(None)

    def _report(self, round_: _Round | None) -> None:
        """The ReadIndex proves that there was a quorum at the reported time. The entry alone doesn't, because a later
        leader may commit it."""
        outages = self._outages
        report = LeaseTime(outages.served_ns, outages.unreported_ns)

        def propose(failure: Exception | None) -> None:
            if failure is None and outages is self._outages and self._leads and self._can_report:
                self._node.propose_as_leader(report, finish)
            else:
                finish(failure)

        def finish(result: Any) -> None:
            failure = result if isinstance(result, Exception) else None
            if failure is None:
                outages.unreported_ns -= report.outage_ns
            self._applied(result)
            if round_ is not None:
                self._ask_all(round_, failure)

        self._is_busy = True
        self._node.read_index(propose)

    # Rounds

    def _begin_round(self) -> None:
        """A lease that is due in reported time needs no further report. So short terms build on each other."""
        counted_ns, served_ns = self._store.keys.leases.counted_ns, self._outages.served_ns
        if self._due(counted_ns):
            self._round = _Round(counted_ns)
            self._ask_all(self._round, None)
        elif self._due(served_ns):
            self._round = _Round(served_ns)
            self._report(self._round)
        else:
            self._continue_soon()

    def _ask_all(self, round_: _Round, failure: Exception | None) -> None:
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
