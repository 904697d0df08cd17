"""Our client ends each call in time, with a result or with one of its own errors."""

from __future__ import annotations

from typing import Final

from tests.jepsen.history import History
from tests.jepsen.verdict import PASSED, Verdict, violated

UNEXPECTED: Final = "unexpected: "


def only_documented_errors(history: History, workload: str) -> Verdict:
    first = next((op for op in history.of(workload) if str(op.error).startswith(UNEXPECTED)), None)
    return PASSED if first is None else violated(str(first.error), first)
