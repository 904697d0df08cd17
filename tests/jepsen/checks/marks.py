"""No write is applied twice, so none was sent again after an unknown outcome.

Each write has a mark of its own. A `scan` has each key with its value and its version. A key of `put` gets one write,
so its version counts how often that was applied. `modify` appends its mark, so the value shows each application."""

from __future__ import annotations

from collections import Counter

from tests.jepsen.history import History, Operation
from tests.jepsen.verdict import PASSED, Verdict, violated


def applied_at_most_once(history: History, workload: str) -> Verdict:
    operations = history.of(workload)
    writes = [op for op in operations if op.f in ("put", "modify")]
    scans = [op for op in operations if op.f == "scan" and op.outcome == "ok"]
    if not scans:
        return Verdict("void", "nobody has read the keys at the end")
    verdicts = (_judge(scan, writes) for scan in scans)
    return next((verdict for verdict in verdicts if verdict != PASSED), PASSED)


def _judge(scan: Operation, writes: list[Operation]) -> Verdict:
    applied: Counter[tuple[str, str]] = Counter()
    for key, value, version in scan.value:
        for mark in value.split():
            applied[key, mark] += version if "/put/" in key else 1
    for write in writes:
        count = applied.pop((write.key, write.asked), 0)
        if count > 1:
            return violated(f"it was applied {count} times", write, scan)
        if count and write.outcome == "fail":
            return violated(f"it was applied, but the client said {write.error}", write, scan)
        if not count and write.answered < scan.called and write.outcome == "ok":
            return violated("it is lost", write, scan)
    return violated(f"nobody wrote {min(applied)}", scan) if applied else PASSED
