"""The deadlines of leases, by a model, on every member. A grant or a renewal gives the whole TTL. So does the first new
term after it (etcd's `Promote`), and a later one gives back the unreported time. Only reported time ends a lease.
A renewal is confirmed only when it is in the committed log, so a deposed leader confirms none."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.state_machine import Position
from etcdpy.server.v3.commands import Op

from .ttl import SECOND

NAME = "lease deadlines"


class LeaseDeadlines:
    """`_fresh` has the leases that no term has prolonged since their last renewal, with the term of that."""

    def __init__(self, watch: Any) -> None:
        self._world = watch.world
        self._ttls: dict[int, int] = {}
        self._deadlines: dict[int, int] = {}
        self._fresh: dict[int, int] = {}
        self._term = self._counted_ns = 0
        self._renewed_at: dict[int, int] = {}
        self._expected: dict[int, dict[int, int]] = {}

    def v3_applied(self, member: Any, commands: Sequence[Any], position: Position) -> None:
        if position.raft_index not in self._expected:
            for id_ in [id_ for id_, term in self._fresh.items() if term < position.raft_term]:
                del self._fresh[id_]
                if id_ in self._deadlines:
                    self._deadlines[id_] = position.now_ns + self._ttls[id_]
            if self._term < position.raft_term:
                self._term = position.raft_term
                self._count(position.now_ns, position.now_ns - self._counted_ns)
            for command in commands:
                self._do(command, position)
                if not self._deadlines:
                    self._counted_ns = 0
            self._expected[position.raft_index] = dict(self._deadlines)
        found = {lease.id: lease.deadline_ns for lease in member.v3.store.keys.leases}
        if found != (expected := self._expected[position.raft_index]):
            self._world.fail(NAME, f"{member} has {found} at {position.raft_index}, not {expected}")

    def _do(self, command: Sequence[Any], position: Position) -> None:
        op, deadlines = command[-1], self._deadlines
        if op == Op.LEASE_GRANT and command[0] not in deadlines:
            self._ttls[command[0]] = command[1] * SECOND
            self._renew(command[0], position)
        elif op == Op.LEASE_RENEW:
            for id_ in deadlines.keys() & command[0]:
                self._renew(id_, position)
        elif op == Op.LEASE_REVOKE:
            deadlines.pop(command[0], None)
        elif op == Op.LEASE_EXPIRE:
            for id_ in deadlines.keys() & command[0]:
                if deadlines[id_] <= (self._counted_ns or position.now_ns):
                    del deadlines[id_]
        elif op == Op.LEASE_TIME:
            self._count(min(command[0], position.now_ns), command[1])

    def _count(self, until_ns: int, outage_ns: int) -> None:
        for id_, deadline in self._deadlines.items():
            self._counted_ns = max(self._counted_ns, until_ns)
            used_ns = until_ns + self._ttls[id_] - deadline
            self._deadlines[id_] += max(0, min(outage_ns, used_ns))

    def _renew(self, id_: int, position: Position) -> None:
        self._deadlines[id_] = position.now_ns + self._ttls[id_]
        self._fresh[id_] = position.raft_term
        self._renewed_at[id_] = self._world.now

    def v3_answered(self, command: Any, asked_ns: int, result: Any) -> None:
        if command[-1] == Op.LEASE_RENEW and not isinstance(result, Exception):
            for id_, ttl in zip(command[0], result, strict=True):
                if ttl and self._renewed_at.get(id_, 0) < asked_ns:
                    self._world.fail(NAME, f"a renewal of lease {id_} is confirmed, but not committed")
