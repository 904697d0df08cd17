"""No key expires early (etcd's documentation: a TTL is a lower bound), with any faults of leaders, members and clocks.
The full TTL must pass in true time after the request of the last renewal, less the rate error of the leaders' clocks. A
fast clock of another member doesn't count. There is one exception: if a majority has forgotten the time, the leader
reads its wall clock. At the end, with a leader, all due keys are expired."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.state_machine import Position

SECOND = 1_000_000_000
OVERDUE_NS = SECOND
TOLERANCE_NS = 1_000_000


def earliest_end(watch: Any, asked_ns: int, ttl_ns: int) -> int:
    """The true time before which a TTL must not end. 0 if the cluster has forgotten the time since the request."""
    if asked_ns <= watch.time_lost_at:
        return 0
    return asked_ns + ttl_ns - ttl_ns * 2 * watch.world.plan.rate_ppm // 1_000_000 - TOLERANCE_NS


class Ttl:
    def __init__(self, watch: Any) -> None:
        self._watch = watch
        self._world = watch.world
        self._asked: dict[str, int] = {}  # value -> time of the request
        self._set: dict[str, int] = {}  # key -> time of the request for its present value
        self._renewed: dict[str, int] = {}  # key -> time of the request for its last acknowledged renewal
        self._seen = 0

    def asked(self, operation: Any) -> None:
        if operation.ttl_ns and operation.kind == "set":
            self._asked[operation.value] = operation.asked_ns

    def answered(self, operation: Any) -> None:
        if operation.ttl_ns and operation.kind == "refresh" and operation.outcome == "ok":
            self._renewed[operation.key] = max(self._renewed.get(operation.key, 0), operation.asked_ns)

    def applied(self, member: Any, commands: Sequence[Any], position: Position, results: Sequence[Any]) -> None:
        store = member.store
        if store.index <= self._seen:
            return
        history = store.history
        slots = list(history.slots())[-(store.index - self._seen) :]
        self._seen = store.index
        for event in slots:
            if event is not None and event.node.key.startswith("/t/"):
                self._look(member, event)

    def _look(self, member: Any, event: Any) -> None:
        key = event.node.key
        if event.action != "expire":
            self._set[key] = self._asked.get(event.node.value, self._set.get(key, 0))
            return
        renewed = max(self._set.get(key, 0), self._renewed.get(key, 0))
        allowed = earliest_end(self._watch, renewed, self._world.plan.ttl_ns)
        if self._world.now < allowed:
            early = (allowed - self._world.now) / 1e9
            self._world.fail("ttl", f"{key} expired {early:.3f} s early, as {member} applies it")

    def at_end(self) -> None:
        for leader in self._world.leaders():
            deadline = leader.store.next_deadline_ns()
            if deadline is not None and deadline + OVERDUE_NS < leader.node.now_ns():
                self._world.fail("ttl", f"a key is {(leader.node.now_ns() - deadline) / 1e9:.3f} s overdue at {leader}")
