"""`held` of our client's lock never lies, and its guard fences former holders off.

The value of `lock` is the token, and the other operations name it. A holder has surely lost the lock once another
one has got it with a larger token, or once its own guard has failed."""

from __future__ import annotations

import bisect
import itertools

from tests.jepsen.checks.ttl import clocks_may_have_counted_wrong
from tests.jepsen.history import History, Operation
from tests.jepsen.verdict import PASSED, Verdict, violated


def held_never_lies(history: History, workload: str) -> Verdict:
    done = [op for op in history.of(workload) if op.outcome == "ok"]
    locks = sorted((op for op in done if op.f == "lock"), key=lambda op: op.answered)
    newest = list(itertools.accumulate(locks, lambda one, other: max(one, other, key=lambda op: op.value)))
    times, by_token = [lock.answered for lock in locks], {lock.value: lock for lock in locks}
    refused = {op.asked: op for op in reversed(done) if op.f == "guarded" and op.value is None}
    claims = [op for op in done if op.f == "held" and op.value]
    for claim in claims:
        successor, refusal = newest[bisect.bisect_right(times, claim.called) - 1], refused.get(claim.asked)
        proof = successor if successor.value > claim.asked else refusal
        is_lie = proof and proof.answered < claim.called
        if is_lie and not clocks_may_have_counted_wrong(history, by_token[claim.asked].called, claim.called):
            return violated("held is true after the lock was lost", proof, claim)
    return PASSED if claims else Verdict("void", "held was never true")


def guard_fences(history: History, workload: str) -> Verdict:
    """In the order of their revisions, the tokens of guarded writes never fall."""
    done = [op for op in history.of(workload) if op.outcome == "ok"]
    tokens: dict[int, Operation] = {}
    for lock in (op for op in done if op.f == "lock"):
        if tokens.setdefault(lock.value, lock) is not lock:
            return violated("two holders have the same token", tokens[lock.value], lock)
    writes = sorted((op for op in done if op.f == "guarded" and op.value), key=lambda op: op.value)
    for earlier, later in itertools.pairwise(writes):
        if later.asked < earlier.asked:
            return violated("a former holder has written after a later one", earlier, later)
    return PASSED if writes else Verdict("void", "no guarded write has succeeded")
