"""Each promise of watches in the v3 API, broken once."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.jepsen.checks.promises import promises_kept
from tests.jepsen.history import History, Operation
from tests.jepsen.verdict import PASSED


def operation(f: str, key: str, asked: Any, value: Any, *details: int, error: str | None = None) -> Operation:
    outcome = "fail" if error else "ok"
    return Operation(1, f, key, asked, value, outcome, 0, 1, "m1", None, error, {"details": list(details)})  # type: ignore[arg-type]


def watch(*messages: Any, key: str = "/v3/", end: str = "/v30", after: int = 1, error: str | None = None) -> Operation:
    return operation("follow", key, {"after": after, "end": end}, {"messages": list(messages)}, error=error)


CHANGES = [
    operation("write", "/v3/a", "1", "1", 2),
    operation("write", "/v3/b", "2", "2", 3),
    operation("cas", "/v3/a", ["1", "3"], ["1", "3"], 4),
    operation("delete", "/v3/a", None, None, 5),
    operation("compact", "/v3/", 2, 2),
]
A: list[Any] = [2, "PUT", "/v3/a", "1", 2, None]
B: list[Any] = [3, "PUT", "/v3/b", "2", 3, None]
C: list[Any] = [4, "PUT", "/v3/a", "3", 2, [2, "1"]]
D: list[Any] = [5, "DELETE", "/v3/a", None, 0, [4, "3"]]

LEGAL = {
    "all": watch([A], [B, C], [D]),
    "resumed": watch([C], after=3),
    "one key": watch([A], [C], key="/v3/a", end=""),
    "with progress": watch([A], 3, [C], after=1, key="/v3/a", end=""),
    "nothing yet": watch(5, after=5),
    "compacted": watch(after=1, error="compacted"),
}
BROKEN = {
    "Ordered": watch([B], [A]),
    "Unique": watch([A], [A]),
    "Filterable": watch([A], [B], key="/v3/a", end=""),
    "Resumable": watch([A], [B], after=2),
    "Reliable": watch([A], [C]),
    "PrevKV": watch([A], [B], [[*C[:5], None]]),
    "IsCreate": watch([A], [B], [[*C[:4], 4, [2, "1"]]]),
    "Bookmarkable": watch([A], 3, [B]),
    "differ": watch([[2, "PUT", "/v3/a", "9", 2, None]]),
    "without a compaction": watch(after=7, error="compacted"),
}


@pytest.mark.parametrize("name", LEGAL)
def test_what_etcd_promises_is_accepted(name: str) -> None:
    assert promises_kept(History({}, [*CHANGES, LEGAL[name]], []), "v3") == PASSED


@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_promise_is_found(name: str) -> None:
    verdict = promises_kept(History({}, [*CHANGES, BROKEN[name]], []), "v3")
    assert verdict.conclusion == "violated"
    assert name in verdict.reason


def test_the_compaction_of_another_workload_counts() -> None:
    operations = [*CHANGES, operation("compact", "/client-watch/", 9, 9), BROKEN["without a compaction"]]
    assert promises_kept(History({}, operations, []), "v3") == PASSED


def unanswered(f, asked=None, **fields):
    return replace(operation(f, "/v3/b", asked, asked), **{"outcome": "info", **fields})


@pytest.mark.parametrize(
    ("others", "created", "before", "conclusion"),
    [
        pytest.param([unanswered("write", "7")], 3, [7, "7"], "passed", id="write"),
        pytest.param([unanswered("cas", ["2", "7"])], 3, [7, "7"], "passed", id="cas"),
        pytest.param([unanswered("delete")], 9, None, "passed", id="delete"),
        pytest.param([unanswered("write", "7")], 3, [3, "2"], "passed", id="without an effect"),
        pytest.param([unanswered("write", "7")], 9, None, "violated", id="nobody deletes"),
        pytest.param([unanswered("write", "6")], 3, [7, "7"], "violated", id="another value"),
        pytest.param([unanswered("write", "7", key="/v3/a")], 3, [7, "7"], "violated", id="another key"),
        pytest.param([unanswered("write", "7", outcome="fail")], 3, [7, "7"], "violated", id="refused"),
        pytest.param([unanswered("write", "7", called=2)], 3, [7, "7"], "violated", id="sent later"),
        pytest.param([unanswered("write", "7")], 3, [5, "7"], "violated", id="the revision of another event"),
        pytest.param([unanswered("write", "7")], 3, [8, "7"], "violated", id="a watch would have shown it"),
        pytest.param([unanswered("write", "2")], 3, [7, "2"], "violated", id="applied twice"),
    ],
)
def test_the_pair_before_an_event_may_be_from_a_change_that_nobody_saw(others, created, before, conclusion):
    resumed = watch([[9, "PUT", "/v3/b", "9", created, before]], after=7)
    assert promises_kept(History({}, [*CHANGES, *others, resumed], []), "v3").conclusion == conclusion
