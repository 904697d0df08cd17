"""No answer is older than an earlier one.

Each answer has the index of the store, which counts the changes of all keys. So these checks find a stale member even
if nobody has changed the key that it was asked for. Local reads and watches may be older than the answers of other
members, but not older than those of the same member, unless it was restarted in between."""

from __future__ import annotations

import bisect
from collections.abc import Iterable, Sequence
from typing import Final

from tests.jepsen.history import History, Operation
from tests.jepsen.verdict import PASSED, Verdict, violated

STORE_INDEX: Final = "store_index"
MAY_BE_OLD: Final = frozenset({"local-read", "watch"})


def answers_up_to_date(history: History, workload: str) -> Verdict:
    answers = _answers(history)
    earlier = [op for op in answers if op.f != "watch"]
    return _judge(earlier, [op for op in answers if op.f not in MAY_BE_OLD and _workload(op) == workload])


def members_never_go_back(history: History, workload: str) -> Verdict:
    answers = _answers(history)
    for member in sorted({op.member for op in answers}):
        ends = _ends(history, member)
        earlier: dict[int, list[Operation]] = {}
        later: dict[int, list[Operation]] = {}
        for op in answers:
            if op.member == member:
                life = bisect.bisect(ends, op.called)
                if life == bisect.bisect(ends, op.answered):  # a client may read a killed process's response late
                    earlier.setdefault(life, []).append(op)
                if _workload(op) == workload:
                    later.setdefault(life, []).append(op)
        for life in later.keys() & earlier.keys():
            if life % 2 == 0 and (verdict := _judge(earlier[life], later[life])) != PASSED:
                return verdict
    return PASSED


def _ends(history: History, member: str) -> Sequence[float]:
    """When the member's process may have ended, and when the next one ran. So the member runs without an end from an
    even position of this list to the next one."""
    ends: list[float] = []
    for fault in history.faults:
        if "pids" not in fault.value or member not in fault.value["members"]:
            continue
        if ends and fault.start <= ends[-1]:
            ends[-1] = max(ends[-1], fault.stop)
        else:
            ends += [fault.start, fault.stop]
    return ends


def _answers(history: History) -> list[Operation]:
    return [op for op in history.operations if op.outcome == "ok" and op.fields.get(STORE_INDEX)]


def _judge(earlier: Iterable[Operation], later: Iterable[Operation]) -> Verdict:
    """No operation of `later`, which are in the order of their calls, may have a smaller index than an operation of
    `earlier` that was answered before."""
    waiting = sorted(earlier, key=lambda op: op.answered, reverse=True)
    newest: Operation | None = None
    for op in later:
        while waiting and waiting[-1].answered < op.called:
            newest = max(newest or waiting[-1], waiting.pop(), key=_index)
        if newest and _index(op) < _index(newest):
            reason = f"the store's index was {_index(newest)}, and then {_index(op)} at {op.member}"
            return violated(reason, newest, op)
    return PASSED


def _index(operation: Operation) -> int:
    return int(operation.fields[STORE_INDEX])


def _workload(operation: Operation) -> str:
    return operation.key.split("/")[1]
