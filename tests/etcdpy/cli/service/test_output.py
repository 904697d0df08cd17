from __future__ import annotations

from dataclasses import replace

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
