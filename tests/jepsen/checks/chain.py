"""Watches and caches of our client lose nothing in silence.

The keys form a chain of transactions. Step 7 runs only after step 6. It puts 7 into `last` and into `item/7`, and
deletes `item/2`. So each step has known events and leaves a known state, also if its writer never got a response.

An event is `[revision, key, value or null, previous value or null]`. A state has `revision`, and `items` with the
value of each key. In the changes of a watch, it is a `Resync`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from tests.jepsen.history import History, Operation
from tests.jepsen.verdict import PASSED, Verdict, violated

PREFIX: Final = "/client-watch/"
LAST: Final = f"{PREFIX}last"
KEPT: Final = 5


def item_key(step: int) -> str:
    return f"{PREFIX}item/{step}"


def state_after(step: int) -> dict[str, str]:
    items = {item_key(kept): str(kept) for kept in range(max(1, step - KEPT + 1), step + 1)}
    return {LAST: str(step), **items} if step else {}


def events_of(step: int) -> list[list[str | None]]:
    """Without their revision."""
    puts: list[list[str | None]] = [
        [LAST, str(step), str(step - 1) if step > 1 else None],
        [item_key(step), str(step), None],
    ]
    return [*puts, [item_key(step - KEPT), None, str(step - KEPT)]] if step > KEPT else puts


class _Wrong(Exception):
    pass


class _Known:
    """The revisions of the acknowledged steps, and the compactions of all workloads."""

    def __init__(self, history: History, workload: str) -> None:
        self.revisions = dict(op.value for op in history.of(workload) if op.f == "extend" and op.value)
        self._compactions = [op for op in history.operations if op.f == "compact"]

    def is_compacted(self, revision: int, when: float) -> bool:
        return any(op.called < when and op.asked >= revision for op in self._compactions)

    def step_of(self, state: Mapping[str, Any]) -> int:
        """The state is that of a whole step, and has all steps up to its revision."""
        step = int(state["items"].get(LAST, 0))
        if state["items"] != state_after(step):
            raise _Wrong(f"step {step} doesn't leave {state['items']}")
        if self.revisions.get(step + 1, state["revision"] + 1) <= state["revision"]:
            raise _Wrong(f"revision {state['revision']} lacks step {step + 1}")
        return step


class _Watch:
    def __init__(self, known: _Known, listed: Mapping[str, Any]) -> None:
        self._known = known
        self._begin_at(listed)

    def _begin_at(self, state: Mapping[str, Any]) -> None:
        self.step, self._revision = self._known.step_of(state), state["revision"]
        self._rest_of_step: list[list[str | None]] = []

    def take(self, change: Any, when: float) -> None:
        if isinstance(change, list):
            self._take_event(change[0], change[1:], when)
        elif "ended" in change:
            raise _Wrong(f"the watch has ended with {change['ended']}")
        elif not self._known.is_compacted(self._revision, when):
            raise _Wrong(f"a Resync after revision {self._revision}, which nobody has compacted")
        elif self._known.step_of(change) < self.step:
            raise _Wrong(f"a Resync goes back behind step {self.step}")
        else:
            self._begin_at(change)

    def _take_event(self, revision: int, event: list[str | None], when: float) -> None:
        if not self._rest_of_step:
            self.step += 1
            self._rest_of_step = events_of(self.step)
            self._revision = self._known.revisions.get(self.step, max(revision, self._revision + 1))
        expected = self._rest_of_step.pop(0)
        lacks_previous = event == [*expected[:2], None] and self._known.is_compacted(revision, when)
        if revision != self._revision or (event != expected and not lacks_previous):
            raise _Wrong(f"the watch got {[revision, *event]} instead of {[self._revision, *expected]}")


def no_event_lost(history: History, workload: str) -> Verdict:
    """`changes` with a number is the last one of its watch, which must have reached that step by then."""
    known, watches = _Known(history, workload), {}
    operations = [op for op in history.of(workload) if op.f in ("watch", "changes") and op.outcome == "ok"]
    for op in operations:
        try:
            if op.f == "watch":
                watches[op.fields["watch"]] = _Watch(known, op.value)
                continue
            watch = watches[op.fields["watch"]]
            for change in op.value:
                watch.take(change, op.answered)
        except _Wrong as wrong:
            return violated(str(wrong), op)
        if op.asked and watch.step < op.asked:
            return violated(f"the watch is silent since step {watch.step} of {op.asked}", op)
    return PASSED if any(op.asked for op in operations) else Verdict("void", "no watch was followed to the end")


def cache_follows(history: History, workload: str) -> Verdict:
    """`cached` with a revision has waited for it. At the end, each cache does so with success."""
    known = _Known(history, workload)
    steps = {revision: step for step, revision in known.revisions.items()}
    caches = list(_by_cache(history.of(workload)))
    for reads in caches:
        reached = 0
        for read in (read for read in reads if read.outcome == "ok"):
            reached = max(reached, steps.get(read.asked, 0))
            for state in read.value:
                try:
                    step = known.step_of(state)
                except _Wrong as wrong:
                    return violated(str(wrong), read)
                if step < reached:
                    return violated(f"the cache has step {step}, after it had or waited for step {reached}", read)
                reached = step
        if reads[-1].outcome != "ok":
            return violated(f"the cache stays at step {reached}", reads[-1])
    return PASSED if caches else Verdict("void", "nobody has read a cache")


def _by_cache(operations: Sequence[Operation]) -> Iterator[list[Operation]]:
    reads = [op for op in operations if op.f == "cached"]
    for process in sorted({read.process for read in reads}):
        yield [read for read in reads if read.process == process]
