"""The health of an instance follows the results of its checks."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any

import pytest

from etcdpy.registry import health
from etcdpy.registry.checks import CheckFailed
from etcdpy.registry.health import Checking, Checkup, Policy
from etcdpy.registry.instance import Instance
from tests.support.cluster import eventually

WEB = Instance("web", "1", "10.0.0.1", 80)


def healths(policy: Policy, results: str) -> str:
    """For each check: `+` if it passes, and then the health: `P` or `C`."""
    checkup = Checkup(policy, now=0.0)
    found = ""
    for result in results:
        checkup.record(passed=result == "+", now=0.0)
        found += checkup.health[0].upper()
    return found


def warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [text for name, level, text in caplog.record_tuples if (name, level) == (health.__name__, logging.WARNING)]


def test_by_default_one_check_makes_it_healthy_and_three_failures_critical() -> None:
    assert healths(Policy(), "-+--+---+--") == "CPPPPPPCPPP"


def test_only_checks_in_a_row_count() -> None:
    assert healths(Policy(passes=3, failures=2), "++-+++-+--++-+++") == "CCCCCPPPPCCCCCCP"


def test_checks_run_every_second_until_the_first_success() -> None:
    checkup = Checkup(Policy(interval=10, failures=1), now=0.0)
    checkup.record(passed=False, now=0.0)
    assert checkup.interval == 1
    checkup.record(passed=True, now=1.0)
    assert checkup.interval == 10
    checkup.record(passed=False, now=11.0)
    assert checkup.interval == 10
    assert Checkup(Policy(interval=0.5), now=0.0).interval == 0.5


def test_a_critical_instance_is_removed_after_some_time() -> None:
    checkup = Checkup(Policy(remove_after=30, failures=2), now=100.0)
    assert checkup.removed_at == 130
    checkup.record(passed=True, now=110.0)
    checkup.record(passed=False, now=120.0)
    assert checkup.removed_at == float("inf")
    checkup.record(passed=False, now=130.0)
    checkup.record(passed=False, now=140.0)
    assert checkup.removed_at == 160


@pytest.mark.parametrize(
    "values",
    [
        {"interval": 0},
        {"interval": True},
        {"interval": float("inf")},
        {"timeout": -1},
        {"timeout": None},
        {"remove_after": "5"},
        {"passes": 0},
        {"failures": 1.5},
    ],
)
def test_errors_name_the_argument_and_the_value(values: dict[str, Any]) -> None:
    [(name, value)] = values.items()
    with pytest.raises(ValueError, match=f"{name} {value!r}: expected"):
        Policy(**values)


def test_checks_begin_at_each_interval_and_a_slow_one_has_failed(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    time, durations = 100.0, [4.0, 6.0]

    def check(timeout: float, _: object) -> None:
        nonlocal time
        assert timeout == 5
        time += durations.pop(0)

    monkeypatch.setattr(health, "now", lambda: time)
    checking = Checking(WEB, check, Policy(interval=10, timeout=5, failures=1))
    found = [checking.instance]
    for begin in (100.0, 109.0, 110.0):
        time = begin
        checking.run_once()
        found.append(checking.instance)
    assert [one.health for one in found if one] == ["critical", "passing", "passing", "critical"]
    assert warnings(caplog) == []


def test_an_unexpected_error_is_a_failed_check() -> None:
    def check(*_: object) -> None:
        raise LookupError("a response that the parser doesn't know")

    checking = Checking(WEB, check, Policy())
    checking.run_once()
    assert checking.instance.health == "critical"


def test_the_removal_does_not_wait_for_the_next_check(monkeypatch: pytest.MonkeyPatch) -> None:
    def check(*_: object) -> None:
        raise CheckFailed("down")

    monkeypatch.setattr(health, "FIRST_INTERVAL", 3600.0)
    checking = Checking(WEB, check, Policy(interval=3600, remove_after=0.05))
    changed = threading.Event()
    checking.start(lambda: checking.instance or changed.set())
    eventually(changed.is_set, "removal")
    checking.stop()
    assert checking.instance is None


def test_only_changes_are_reported_and_stop_cancels_a_check_without_a_report(caplog: pytest.LogCaptureFixture) -> None:
    threads: list[threading.Thread] = []
    changes: list[Instance | None] = []

    def check(_: float, is_cancelled: Callable[[], bool]) -> None:
        threads.append(threading.current_thread())
        if len(threads) == 3:
            eventually(is_cancelled, "cancellation")
            raise CheckFailed("killed")

    checking = Checking(WEB, check, Policy(interval=0.001, timeout=600, failures=1))
    checking.start(lambda: changes.append(checking.instance))
    eventually(lambda: len(threads) == 3, "third check")
    checking.stop()
    eventually(lambda: not threads[0].is_alive(), "end of the thread")
    assert (changes, warnings(caplog)) == ([WEB], ["web 1 is passing"])


def test_a_hanging_check_delays_neither_stop_nor_the_end_of_the_program() -> None:
    threads: SimpleQueue[threading.Thread] = SimpleQueue()
    released = threading.Event()

    def check(*_: object) -> None:
        threads.put(threading.current_thread())
        released.wait()

    checking = Checking(WEB, check, Policy())
    checking.start(lambda: None)
    try:
        assert threads.get().daemon
        checking.stop()
    finally:
        released.set()
