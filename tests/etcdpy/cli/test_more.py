"""The group of the commands that `etcdctl` doesn't have."""

from __future__ import annotations

import sys

import pytest
from click.testing import CliRunner, Result

from etcdpy.cli.more import commands


def run(*words: str) -> Result:
    return CliRunner().invoke(commands, ["service", *words])


def test_a_missing_package_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "psutil", None)
    for module in ("etcdpy.cli.service.run", "etcdpy.registry.listening"):
        monkeypatch.delitem(sys.modules, module, raising=False)
    ended = run("run", "web", "--port", "80", "true")
    assert ended.exit_code == 1
    assert ended.stderr.startswith("Error: `run` needs packages of the extra `registry` that are not installed. Run: ")
    assert ended.stderr.endswith(" -m pip install psutil\n")
    assert run("--help").exit_code == 0


@pytest.mark.parametrize(
    ("name", "extra"), [("dns", "registry"), ("registrar", "registry"), ("pki", "server"), ("top", "server")]
)
def test_the_advice_names_the_extra_of_the_command(monkeypatch: pytest.MonkeyPatch, name: str, extra: str) -> None:
    monkeypatch.setattr("etcdpy.cli.more.import_module", lambda _: __import__("not_installed"))
    assert f"extra `{extra}`" in CliRunner().invoke(commands, [name]).stderr
