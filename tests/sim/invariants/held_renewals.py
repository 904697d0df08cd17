"""A leader proposes the end of no lease whose renewal has reached a member in time, and still waits there. Another
member is excused if it was not connected since, or has owed the leader a response for an election timeout."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from cluster.codec import unpack_value
from etcdpy.server.v3.renewals import SETTLE
from raft.messages import Message, MessageType

NAME = "held renewals"


class Held(NamedTuple):
    """`leader_times` has the cluster time of each leader and term when the renewal arrived."""

    lease: int
    member: Any
    at_ns: int
    leader_times: dict[tuple[int, int], int]


class HeldRenewals:
    """The keys are pairs of a leader's id and another member's. Calls are timed in the leader's ticks."""

    def __init__(self, watch: Any) -> None:
        self._world = watch.world
        self._held: dict[object, Held] = {}
        self._calls: dict[tuple[int, int], int] = {}  # by the leader's id and the call's number
        self._owes_since: dict[tuple[int, int], int] = {}
        self._excused_at: dict[tuple[int, int], int] = {}

    def renewal_arrived(self, renewal: object, member: Any, lease: int) -> None:
        times = {(leader.id, leader.raw.term): leader.node.now_ns() for leader in self._world.leaders()}
        self._held[renewal] = Held(lease, member, self._world.now, times)

    def renewal_ended(self, renewal: object) -> None:
        del self._held[renewal]

    def died(self, member: Any) -> None:
        self._held = {renewal: held for renewal, held in self._held.items() if held.member is not member}
        self._owes_since = {pair: since for pair, since in self._owes_since.items() if pair[0] != member.id}

    def sending(self, member: Any, message: Message) -> None:
        if message.type == MessageType.CALL and unpack_value(message.context)[0] == SETTLE:
            self._calls[member.id, message.index] = member.ticks
            self._owes_since.setdefault((member.id, message.to), member.ticks)

    def receiving(self, member: Any, message: Message) -> None:
        if message.type == MessageType.CALL_RESP and (member.id, message.index) in self._calls:
            self._excuse(member)
            if 0 <= member.ticks - self._calls.pop((member.id, message.index)) < self._world.plan.election_ticks:
                self._owes_since.pop((member.id, message.sender), None)

    def after_step(self, member: Any, raft: Any) -> None:
        if self._held and member.is_leader:
            self._excuse(member)

    def _excuse(self, leader: Any) -> None:
        connected = leader.node.reachable()
        for other in {held.member.id for held in self._held.values()} - {leader.id}:
            owed_ticks = leader.ticks - self._owes_since.get((leader.id, other), leader.ticks)
            if other not in connected or owed_ticks >= self._world.plan.election_ticks:
                self._excused_at[leader.id, other] = self._world.now

    def expiring(self, leader: Any, ids: Sequence[int]) -> None:
        self._excuse(leader)
        for held in self._held.values():
            if held.lease in ids and self._excused_at.get((leader.id, held.member.id), -1) < held.at_ns:
                deadline_ns = leader.v3.store.keys.leases.get(held.lease).deadline_ns
                if held.leader_times.get((leader.id, leader.raw.term), 0) < deadline_ns:
                    self._world.fail(NAME, f"{leader} ends lease {held.lease}, whose renewal waits at {held.member}")
