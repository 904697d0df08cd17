"""The report shows all results, names missing ones, and its JSON can be loaded again."""

from __future__ import annotations

import json

import pytest

from bench.machine import Machine
from bench.report import markdown, quantity
from bench.result import ETCD, ETCDPY, PLAIN, Result
from bench.scale import QUICK


def result(etcd: dict[str, float], etcdpy: dict[str, float], *failures: str) -> Result:
    machine = Machine(2, "a processor", 8.0, "Linux 6", 0.15, "CPython 3.11", "0.23")
    versions = {ETCD: "3.4.23", ETCDPY: "0.1.0"}
    limits = {"loader.rate": 90_000.0}
    return Result(
        "2026-01-02 03:04+00:00", QUICK, machine, versions, limits, {ETCD: [etcd], ETCDPY: [etcdpy]}, [*failures]
    )


def line(report: str, start: str) -> str:
    return next(line for line in report.splitlines() if line.startswith(f"| {start}"))


def test_a_row_shows_values_and_ratio() -> None:
    report = markdown(result({"put.64.rate": 10_000.0}, {"put.64.rate": 25_000.0}))
    assert line(report, "PUT on the leader, 64 connections |") == (
        "| PUT on the leader, 64 connections | 10,000/s | 25,000/s | 2.50 | higher |"
    )


def test_plain_python_has_its_own_rows():
    measured = result({"get.rate": 10.0, "put.64.rate": 10.0}, {"get.rate": 20.0})
    measured.rounds[PLAIN] = [{"get.rate": 12.0}]
    plain = markdown(measured).partition("pure Python")[2]
    assert line(plain, "GET, 64") == "| GET, 64 connections | 10/s | 12/s | 1.20 |"
    assert "PUT on the leader" not in plain


def test_the_report_has_the_leaders_cpu_time_and_the_mean_of_the_go_clients_ratios():
    etcd = {"go.put.rate": 10.0, "go.lock.rate": 10.0, "go.put.leader.µs": 80.0, "go.keep_alive.held.part": 3.0}
    ours = {"go.put.rate": 40.0, "go.lock.rate": 10.0, "go.put.leader.µs": 20.0, "go.keep_alive.held.part": 1.0}
    head, _, times = markdown(result(etcd, ours)).partition("The leader's CPU time")
    assert "2 ratios is 2.00" in head
    assert line(times, "Go client") == "| Go client: Put, 64 clients | 80 µs | 20 µs | 0.25 |"


def test_a_row_that_etcd_wins_is_shown_with_its_spread_and_no_grade() -> None:
    rounds = {ETCD: [{"get.rate": 10.0}] * 3, ETCDPY: [{"get.rate": rate} for rate in (4.0, 5.0, 7.0)]}
    report = markdown(result({}, {})._replace(rounds=rounds))
    assert line(report, "GET, 64") == "| GET, 64 connections | 10/s | 5/s | 0.50 (0.40-0.70) | higher |"
    assert "goal" not in report


def test_failed_measurements_are_listed() -> None:
    report = markdown(result({}, {}, "round 1/1 etcdpy https: m0 ended with 2"))
    assert line(report, "PUT over HTTPS").endswith("| - | - | - | higher |")
    assert "- round 1/1 etcdpy https: m0 ended with 2" in report


def test_the_json_contains_all_rounds_and_the_table() -> None:
    found = json.loads(result({"get.rate": 10.0}, {"get.rate": 20.0}).to_json())
    assert found["rounds"] == {"etcd": [{"get.rate": 10.0}], "etcdpy": [{"get.rate": 20.0}]}
    [row] = [row for row in found["table"] if row["figure"] == "get.rate"]
    assert (row["goal"], row["ratio"], row["met"]) == ("≥ 1.7 x", 2.0, True)
    assert found["machine"]["cores"] == 2


@pytest.mark.parametrize(
    ("value", "unit", "shown"),
    [
        (12_345.6, "/s", "12,346/s"),
        (46.26, "ms", "46.3 ms"),
        (0.5349, "ms", "0.53 ms"),
        (0.0, "", "0"),
        (None, "ms", "-"),
    ],
)
def test_quantities_have_about_three_digits(value: float | None, unit: str, shown: str) -> None:
    assert quantity(value, unit) == shown
