"""Hashes this member's data at the Raft index that the leader names, within a CPU budget.

The budget is a token bucket. A hash *hurries*, and overdraws it, if somebody waits for the result or for its memory.
The leader then delays the next periodic comparison until the debt is paid. Without a debt, a hash also hurries if the
last one has ended early. Otherwise, regular defragmentations or starts would keep a large store from being compared.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple

from cluster.calls import Respond
from cluster.process.runtime import Runtime
from cluster.replica import Replica
from etcdpy.server.member.data_hash import DataHash
from etcdpy.server.member.state_machine import StateMachine

HASH: Final = "hash 1"
"""A call with the leader's term, the number of its round, the index, and whether to hurry. The first call of a round
starts the hash. Each one gets a `Report`."""

CPU_SHARE: Final = 0.005
BURST_SECONDS: Final = 0.1
TURN_NS: Final = 1_000_000
STEPS_IN_TURN: Final = 16
PAUSE_SECONDS: Final = 0.003
"""Between two turns, even in a hurry."""
LONGEST_TURN_SECONDS: Final = 0.02
"""If a turn takes longer, the process was not running."""


class Stage(IntEnum):
    BEHIND = 0
    HASHING = 1
    DONE = 2
    MISSED = 3  # the member was past the index, or its hash has ended early


class Report(NamedTuple):
    """`outline` and `parts` are those of `DataHash`. The member's budget recovers within `rest_seconds`."""

    stage: int
    outline: tuple[int, ...] = ()
    parts: tuple[int, ...] = ()
    rest_seconds: float = 0.0


class Hasher:
    """`seconds` is the time of all its work. `asked_at` is the time of the leader's last call, and `finished_at` that
    of the last complete hash, or of the start."""

    def __init__(self, replica: Replica, state: StateMachine, runtime: Runtime) -> None:
        self.seconds = 0.0
        self.has_finished = False
        self.asked_at = float("-inf")
        self.finished_at = self._refilled_at = runtime.monotonic()
        self._replica = replica
        self._state = state
        self._runtime = runtime
        self._credit = BURST_SECONDS
        self._round = 0, 0
        self._index = 0
        self._hurries = self._makes_up = False
        self._hash: DataHash | None = None
        self._is_scheduled = False
        replica.node.calls.serve(HASH, self._serve)

    def tick(self) -> None:
        found = self._hash
        if found is None or not found.is_open or self._is_scheduled:
            return
        self._spend(0.0)
        if self._credit > 0 or self._hurries or self._makes_up or found.holds_memory:
            self._is_scheduled = True
            self._runtime.call_later(PAUSE_SECONDS, self._take_turn)

    def _serve(self, request: Any, respond: Respond) -> None:
        term, number, index, hurries = map(int, request)
        if (term, number) < self._round:
            respond(Report(Stage.MISSED))
            return
        self.asked_at, self._hurries = self._runtime.monotonic(), bool(hurries)
        if (term, number) > self._round:
            if self._hash is not None:
                self._hash.close()
                self._spend(0.0)
                self._makes_up = not self._hash.is_complete and self._credit > -BURST_SECONDS
            self._round, self._index, self._hash = (term, number), index, None
            self._replica.at_index(index, self._begin)
        respond(self._report())

    def _report(self) -> Report:
        found = self._hash
        if found is None:
            return Report(Stage.BEHIND if self._replica.node.status.applied_index < self._index else Stage.MISSED)
        if found.is_complete:
            return Report(Stage.DONE, tuple(found.outline), tuple(found.parts), max(0.0, -self._credit / CPU_SHARE))
        return Report(Stage.HASHING, tuple(found.outline)) if found.is_open else Report(Stage.MISSED)

    def _begin(self) -> None:
        begun_ns = self._runtime.monotonic_ns()
        self._hash = self._state.begin_hash()
        self._spend((self._runtime.monotonic_ns() - begun_ns) / 1e9)
        self.tick()

    def _take_turn(self) -> None:
        self._is_scheduled = False
        found, clock_ns = self._hash, self._runtime.monotonic_ns  # the event loop's clock has only milliseconds
        if found is None:
            return
        begun_ns = clock_ns()
        for _ in range(STEPS_IN_TURN):
            found.step()
            if not found.is_open or clock_ns() - begun_ns > TURN_NS:
                break
        self._spend((clock_ns() - begun_ns) / 1e9)
        if found.is_complete:
            self.has_finished, self.finished_at = True, self._runtime.monotonic()
        self.tick()

    def _spend(self, seconds: float) -> None:
        now, seconds = self._runtime.monotonic(), min(seconds, LONGEST_TURN_SECONDS)
        self._credit = min(BURST_SECONDS, self._credit + (now - self._refilled_at) * CPU_SHARE) - seconds
        self._refilled_at = now
        self.seconds += seconds
