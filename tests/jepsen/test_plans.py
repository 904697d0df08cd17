"""Which runs a command stands for, and how it ends."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from tests.jepsen import __main__ as program
from tests.jepsen import delays, elections
from tests.jepsen.faults import FAULTS
from tests.jepsen.history import UNANSWERED, Operation
from tests.jepsen.plans import Choice, left_out, noisy, plans
from tests.jepsen.proof import enough_operations
from tests.jepsen.run import Plan
from tests.jepsen.verdict import PASSED, Conclusion, Verdict
from tests.jepsen.workloads import WORKLOADS

POSSIBLE = FAULTS.keys() - left_out()


def test_all_runs_have_each_workload_and_each_fault_alone() -> None:
    chosen = plans(Choice(7, [], [], None, 60))
    assert len(chosen) == 30
    alone = [plan for plan in chosen if len(plan.workloads) == 1]
    assert {name for plan in alone for name in plan.workloads} == WORKLOADS.keys()
    assert {fault.name for plan in alone for fault in plan.faults} == POSSIBLE
    assert all(len(plan.faults) == 1 for plan in alone if "member" not in plan.workloads)
    assert {plan.members for plan in chosen} == {3, 5}


def test_the_command_of_a_run_repeats_it(monkeypatch: pytest.MonkeyPatch) -> None:
    done: list[Plan] = []

    def run(plan: Plan) -> dict[str, Verdict]:
        done.append(plan)
        return {}

    monkeypatch.setattr(program, "_run", run)
    for plan in [*plans(Choice(7, [], [], 10, 20)), *noisy(Choice(7, [], [], 2, 20))]:
        make, target, *variables = shlex.split(plan.command)
        assert (make, target) == ("make", "jepsen")
        options = [variable.partition("=") for variable in variables]
        program.main([argument for name, _, value in options for argument in (f"--{name.lower()}", value)])
        again = done.pop()
        assert [type(fault) for fault in again.faults] == [type(fault) for fault in plan.faults]
        assert again._replace(faults=plan.faults) == plan


@pytest.mark.parametrize(
    ("waits", "status"),
    [([1.5] * 99 + [9], 0), ([1.6] * 100, 1), ([1] * 98 + [3.1] * 2, 1)],
    ids=["good", "median", "99%"],
)
def test_the_full_series_has_many_watchers_and_fails_if_elections_are_slow(
    waits: list[float], status: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(program, "execute", lambda *_: {"one": PASSED})
    monkeypatch.setattr(elections, "measure", lambda partitions: [("kills", elections.judge_waits(waits))])
    monkeypatch.setattr(delays, "measure", lambda slow_links: [])
    assert program.main([]) == status
    output = capsys.readouterr().out
    assert "WATCHERS=1000" in output
    assert "FAULT=noisy-client" in output


@pytest.mark.parametrize("arguments", ["--fault noisy-client,kill", "--fault noisy-client --workload member"])
def test_noise_has_nothing_beside_it_that_causes_elections(arguments: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        program.main(arguments.split())
    assert "without other faults" in capsys.readouterr().err


def test_dns_is_in_no_run_with_proxies_or_disks(capsys: pytest.CaptureFixture[str]) -> None:
    for plan in plans(Choice(7, [], [], None, 60)):
        if any(fault.needs_hosts for fault in plan.faults):
            assert not any(fault.needs_toxiproxy or fault.needs_disks for fault in plan.faults)
    with pytest.raises(SystemExit):
        program.main(["--fault", "dns,partition"])
    assert "dns can't be in one run" in capsys.readouterr().err


def test_a_partial_partition_needs_a_stable_leader_and_successful_writes() -> None:
    assert elections.judge_partition(elections.Seen(True, 1, 0.8)).conclusion == "passed"
    for seen in ((False, 0, 1.0), (True, 2, 1.0), (True, 0, 0.79)):
        assert elections.judge_partition(elections.Seen(*seen)).conclusion == "violated"


def test_members_change_whenever_their_workload_runs() -> None:
    [plan] = plans(Choice(7, ["member"], ["kill"], None, 60))
    assert [fault.name for fault in plan.faults] == ["kill", "member"]


@pytest.mark.parametrize("conclusion", ["passed", "violated", "undecided", "void"])
def test_the_exit_status_is_0_only_if_all_passed(
    conclusion: Conclusion, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    monkeypatch.setattr(program, "OUTPUT", tmp_path)
    monkeypatch.setattr(program, "execute", lambda *_: {"one": PASSED, "other": Verdict(conclusion, "reason")})
    assert program.main(["--runs", "2"]) == (0 if conclusion == "passed" else 1)
    assert capsys.readouterr().out.splitlines()[-1].startswith(conclusion)


@pytest.mark.parametrize(("option", "known"), [("--workload", WORKLOADS), ("--fault", FAULTS)])
def test_an_unknown_name_is_an_error_with_the_valid_names(
    option: str, known: dict[str, object], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        program.main([option, "wrong"])
    message = capsys.readouterr().err
    assert "'wrong'" in message
    assert all(name in message for name in known)


def test_a_run_with_no_possible_fault_is_void(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(program, "left_out", lambda: {"kill": "it needs root"})
    assert program.main(["--fault", "kill"]) == 1
    assert capsys.readouterr().out.splitlines()[-1] == "void: without kill (it needs root)"


def test_few_operations_or_none_at_the_same_time_prove_nothing() -> None:
    def operation(called: int, answered: float) -> Operation:
        outcome = "info" if answered == UNANSWERED else "ok"
        return Operation(1, "read", "/register/0", None, None, outcome, called, answered, "m1", None, None, {})  # type: ignore[arg-type]

    one_by_one = [operation(time, time + 1) for time in range(0, 200, 2)]
    at_once = [operation(time, time + 3) for time in range(0, 200, 2)]
    unknown = [operation(time, UNANSWERED) for time in range(0, 200, 2)]
    assert enough_operations(at_once, 100) == PASSED
    assert enough_operations(at_once, 101).conclusion == "void"
    assert enough_operations(unknown, 1).conclusion == "void"
    unsent = [replace(one, outcome="fail", error="no connection: ConnectionRefusedError") for one in at_once]
    assert enough_operations([*at_once, *unsent], 101).conclusion == "void"
    assert enough_operations([replace(one, outcome="fail", error=101) for one in at_once], 100).conclusion == "void"
    assert enough_operations(one_by_one, 100).conclusion == "void"


@pytest.mark.parametrize(("scenario", "status"), [(lambda: [0.1, 0.9], 0), (lambda: [0.1, 1.1], 1)])
def test_the_full_series_fails_if_a_client_waits_too_long(scenario, status, monkeypatch) -> None:
    monkeypatch.setattr(program, "execute", lambda *_: {"one": PASSED})
    monkeypatch.setattr(elections, "measure", lambda partitions: [])
    monkeypatch.setattr(delays, "measure", lambda slow_links: [("renewals", delays.judge(scenario, limit=1))])
    assert program.main([]) == status
