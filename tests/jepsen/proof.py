"""Whether a run could have failed. If not, it is void: it proves nothing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Final

from tests.jepsen.connection import NO_CONNECTION
from tests.jepsen.fault import Fault
from tests.jepsen.history import UNANSWERED, History, Operation
from tests.jepsen.verdict import PASSED, Verdict

KNOWN_OPERATIONS: Final = 100


def judge_proof(
    history: History, workloads: Iterable[str], faults: Sequence[Fault], least: Mapping[str, int]
) -> dict[str, Verdict]:
    return {
        **{
            f"{name}: enough operations": enough_operations(history.of(name), least.get(name, KNOWN_OPERATIONS))
            for name in workloads
        },
        **{f"{fault.name}: had an effect": _effect(fault, history) for fault in faults},
    }


def enough_operations(operations: Sequence[Operation], least: int) -> Verdict:
    """At least so many with a known outcome from a member, some successes, and some at the same time."""
    known = sum(one.outcome != "info" and not str(one.error).startswith(NO_CONNECTION) for one in operations)
    if known < least:
        return Verdict("void", f"{known} operations with a known outcome, expected {least}")
    if not any(one.outcome == "ok" for one in operations):
        return Verdict("void", "no operation succeeded")
    if not any(_overlap(*pair) for pair in pairwise(operations)):
        return Verdict("void", "no two operations at the same time")
    return PASSED


def _overlap(one: Operation, next_one: Operation) -> bool:
    return next_one.called < one.answered < UNANSWERED


def _effect(fault: Fault, history: History) -> Verdict:
    if not any(happened.name == fault.name for happened in history.faults):
        return Verdict("void", "the run was over before it began")
    reason = fault.missing_effect()
    return Verdict("void", reason) if reason else PASSED
