"""The leader compares the hashes of all members, and raises the alarm CORRUPT for those that differ.

A *round* needs no log entry. The leader names its commit index in a call. No follower can be past this index before the
call arrives, so each one hashes its data at exactly this index. A member that misses it, or is silent, is left out.

A mismatch counts when a second round has confirmed it. The hash of a majority of the voters is the right one. Without
such a majority, the alarm has the member id 0, as in etcd.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Mapping
from functools import partial
from typing import Any, Final

from cluster.calls import Respond
from cluster.members.cluster_version import Version
from cluster.node import ClusterNode
from etcdpy.base.moved import logger_name
from etcdpy.server.config.config import Config
from etcdpy.server.member.data_hash import PARTS
from etcdpy.server.member.hasher import HASH, Hasher, Report, Stage
from etcdpy.server.v3.commands import Alarm, AlarmKind
from etcdpy.server.v3.state_machine import VersionedStateMachine

log = logging.getLogger(logger_name(__name__))

COMPARES_SINCE: Final = Version(0, 5)

COMPARE: Final = "compare"
"""A call that asks the leader for a round, with the caller's id, and whether to hurry."""
VERDICT: Final = "verdict"
"""A call to each member that was compared, with the ids of those that differ."""

UNKNOWN_MEMBER: Final = 0
POLL_TICKS: Final = 10
TIE_ELECTION_TIMEOUTS: Final = 10
"""For so long, the alarm waits for absent voters that could tell which member is wrong."""


def can_compare(node: ClusterNode) -> bool:
    return Version.parse(node.cluster_version) >= COMPARES_SINCE and len(node.membership.members) > 1


def differing(hashes: Mapping[int, Hashable], voters: Collection[int]) -> set[int]:
    """The ids for the alarm. `hashes` has learners, too, and may lack members."""
    if len(set(hashes.values())) < 2:
        return set()
    for value, count in Counter(value for member, value in hashes.items() if member in voters).items():
        if count > len(voters) // 2:
            return {member for member in hashes if hashes[member] != value}
    return {UNKNOWN_MEMBER}


def is_named(member: int, named: Collection[int]) -> bool:
    """Whether alarms with these ids may mean this member. An unknown member, on either side, may be any."""
    return bool(named) and (member == UNKNOWN_MEMBER or member in named or UNKNOWN_MEMBER in named)


class _Round:
    """`awaited` has the members without a result, and the time of their last progress."""

    def __init__(self, number: int, index: int, hurries: bool, awaited: dict[int, float]) -> None:
        self.number = number
        self.index = index
        self.hurries = hurries
        self.awaited = awaited
        self.ticks = 0
        self.outlines: set[tuple[int, ...]] = set()
        self.reports: dict[int, Report] = {}


class CorruptionCheck:
    def __init__(
        self, node: ClusterNode, v3: VersionedStateMachine, hasher: Hasher, config: Config, clock: Callable[[], float]
    ) -> None:
        self._node = node
        self._v3 = v3
        self._hasher = hasher
        self._config = config
        self._clock = clock
        self._term = self._number = self._compacted = 0
        self._round: _Round | None = None
        self._rests_until = 0.0
        self._suspects: set[int] = set()
        self._confirms_at = 0.0
        node.calls.serve(COMPARE, self._serve)

    def tick(self) -> None:
        if not self._leads():
            return
        if self._round is not None:
            self._continue(self._round)
        elif self._is_due():
            self._begin(hurries=False)

    def _leads(self) -> bool:
        """Also forgets the work of an earlier term."""
        term = self._node.term if self._node.is_leader else 0
        if term != self._term:
            self._term, self._round, self._suspects = term, None, set()
        return bool(term)

    def _is_due(self) -> bool:
        config, now = self._config, self._clock()
        if self._suspects:
            return now >= self._confirms_at
        if now < self._rests_until:
            return False
        age = now - self._hasher.finished_at
        is_compacted = config.compact_hash_check and self._v3.store.keys.compacted > self._compacted
        return 0 < config.corrupt_check_time <= age or (is_compacted and age >= config.compact_hash_check_time)

    def _serve(self, request: Any, respond: Respond) -> None:
        member, hurries = request
        respond(None)
        if not self._leads():
            return
        round_ = self._round
        if round_ is not None and (member in round_.awaited or member in round_.reports):
            round_.hurries |= bool(hurries)
        elif member in self._node.reachable():
            self._begin(bool(hurries) or (round_ is not None and round_.hurries))

    def _begin(self, hurries: bool) -> None:
        node = self._node
        if can_compare(node) and len(members := sorted(node.reachable())) > 1:
            self._number += 1
            self._compacted = self._v3.store.keys.compacted
            awaited = dict.fromkeys(members, self._clock())
            self._round = _Round(self._number, node.raft_index, hurries or bool(self._suspects), awaited)
            self._poll(self._round)

    def _continue(self, round_: _Round) -> None:
        round_.ticks += 1
        if round_.hurries or round_.ticks < POLL_TICKS or round_.ticks % POLL_TICKS == 0:
            oldest, reachable = self._clock() - self._node.request_timeout, self._node.reachable()
            round_.awaited = {id_: at for id_, at in round_.awaited.items() if at > oldest and id_ in reachable}
            self._poll(round_)
        if not round_.awaited:
            self._round = None
            self._judge(round_)

    def _poll(self, round_: _Round) -> None:
        request = self._term, round_.number, round_.index, round_.hurries
        for member in list(round_.awaited):
            self._node.calls.call(member, HASH, request, partial(self._reported, round_, member))

    def _reported(self, round_: _Round, member: int, response: Any) -> None:
        if isinstance(response, Exception) or member not in round_.awaited:
            return
        stage, outline, parts, rest_seconds = response or Report(Stage.MISSED)
        report = Report(Stage(stage), tuple(map(int, outline)), tuple(map(int, parts)), float(rest_seconds))
        if report.outline:
            round_.awaited[member] = self._clock()
            round_.outlines.add(report.outline)
            round_.hurries |= len(round_.outlines) > 1 and not self._v3.alarms
        if stage == Stage.DONE:
            round_.reports[member] = report
            self._rests_until = max(self._rests_until, self._clock() + report.rest_seconds)
        if stage in (Stage.DONE, Stage.MISSED):
            del round_.awaited[member]

    def _judge(self, round_: _Round) -> None:
        membership, now = self._node.membership, self._clock()
        reports = {id_: report for id_, report in round_.reports.items() if membership.get(id_) is not None}
        wrong = differing({id_: (one.outline, one.parts) for id_, one in reports.items()}, membership.voters)
        named = set(self._v3.corrupt_members())
        new = wrong - named - {UNKNOWN_MEMBER} if named else wrong
        is_tie = UNKNOWN_MEMBER in new and not reports.keys() >= set(membership.voters)
        if not new <= self._suspects:
            tie_seconds = TIE_ELECTION_TIMEOUTS * self._config.election_timeout_ms / 1000
            self._suspects, self._confirms_at = new, now + (tie_seconds if is_tie else 0)
            return
        if is_tie and now < self._confirms_at:
            return
        self._suspects = set()
        if new:
            self._log(round_.index, reports, wrong)
        if len(reports) > 1:
            self._announce(sorted(reports), sorted(wrong), sorted(new))

    def _announce(self, compared: list[int], wrong: list[int], without_alarm: list[int]) -> None:
        """The alarms come first, because a member may exit at the verdict. If one fails, a later round raises it."""
        node = self._node
        if without_alarm:

            def raised(result: Any) -> None:
                if not isinstance(result, Exception):
                    self._announce(compared, wrong, without_alarm[1:])

            node.propose_as_leader(Alarm(True, without_alarm[0], AlarmKind.CORRUPT), raised)
            return
        for member in compared:
            node.calls.call(member, VERDICT, wrong, lambda response: None)
        right = [member for member in compared if member in node.membership.voters and member not in wrong]
        if node.status.member_id in wrong and right:  # its snapshots would spread the damage
            node.transfer_leadership(right[0])

    def _log(self, index: int, reports: Mapping[int, Report], wrong: set[int]) -> None:
        columns = zip(PARTS, *(report.parts for report in reports.values()), strict=False)
        parts = ", ".join(name for name, *values in columns if len(set(values)) > 1) or "revisions"
        is_unknown = UNKNOWN_MEMBER in wrong
        advice = "no majority agrees, so compare the members' keys" if is_unknown else "run etcdpyctl member rebuild"
        for member in self._node.membership.members:
            if member.id in (reports if is_unknown else wrong):
                fields = {"name": member.name, "member": f"{member.id:x}", "raft_index": index, "differs_in": parts}
                fields["hash"] = "-".join(f"{value:08x}" for value in reports[member.id].parts)
                log.error("a member's data differs from the others: %s", advice, extra={"fields": fields})
