from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import click
import pytest

from etcdpy.cli.service.output import print_change, print_instances
from etcdpy.registry.catalogue import Change
from etcdpy.registry.instance import CRITICAL, Instance

WELL = Instance("web", "1", "10.0.0.1", 80)


def test_a_change_is_one_line_with_tabs(capsys: pytest.CaptureFixture[str]) -> None:
    print_change(Change("added", WELL), as_json=False)
    assert capsys.readouterr().out == "added\tweb\t10.0.0.1:80\tpassing\t\t\t\t1\n"


def test_on_a_terminal_only_critical_instances_are_red(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    print_instances([WELL, replace(WELL, id="2", health=CRITICAL)], as_json=False)
    assert [line.startswith("\x1b[31m") for line in capsys.readouterr().out.splitlines()] == [False, False, True]
    print_instances([], as_json=False)
    assert capsys.readouterr().out == "No services are registered.\n"


def test_a_table_is_sorted_and_has_the_age_in_its_largest_unit(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setattr("etcdpy.cli.service.output.time", SimpleNamespace(time=lambda: 1_000_000.5))
    ages = {"f": 86_400, "e": 86_399, "d": 3599, "c": 60, "b": 59, "a": -5}
    instances = [replace(WELL, id=id, registered=1_000_000 - age) for id, age in ages.items()]
    print_instances([*instances, Instance("database", "z", "::1", 5, "udp", ["x"], host="here")], as_json=False)
    assert click.unstyle(capsys.readouterr().out).splitlines() == [
        "Service   Address      Health   Age  Host  Tags  Id",
        "database  [::1]:5/udp  passing       here  x     z",
        "web       10.0.0.1:80  passing  0s               a",
        "web       10.0.0.1:80  passing  59s              b",
        "web       10.0.0.1:80  passing  1m               c",
        "web       10.0.0.1:80  passing  59m              d",
        "web       10.0.0.1:80  passing  23h              e",
        "web       10.0.0.1:80  passing  1d               f",
    ]


@pytest.mark.parametrize(
    ("registered", "text"), [(3723, "1970-01-01T01:02:03Z"), (10**13, "10000000000000"), (10**18, str(10**18))]
)
@pytest.mark.usefixtures("far_east")
def test_a_time_is_in_utc_or_stays_a_number(capsys: pytest.CaptureFixture[str], registered: int, text: str) -> None:
    print_change(Change("added", replace(WELL, registered=registered)), as_json=False)
    assert capsys.readouterr().out.split("\t")[4] == text
