"""What goes wrong in a newcomer's first minutes either does no harm, or gives a message with the cure."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.testing.cluster import Member
from examples import announce
from tests.support.cluster import Cluster, clean_environment, reserved_ports
from tests.support.documentation import ROOT

PYTHON = """
mkdir -p .venv/bin
printf '#!/bin/sh\\ntest -x .venv/bin/pip' >.venv/bin/python
chmod +x .venv/bin/python
test -e python3-venv && cp .venv/bin/python .venv/bin/pip
"""
"""Like Debian's `python3 -m venv`. Without the package python3-venv, it fails, and leaves a Python without pip."""


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    checkout = tmp_path / "ann's checkout"
    checkout.mkdir()
    for name in ("Makefile", "requirements-run.txt", "pyproject.toml"):
        shutil.copy2(ROOT / name, checkout)
    (checkout / "python").write_text(PYTHON)
    return checkout


def make(checkout: Path, target: str = ".venv/ready") -> subprocess.CompletedProcess[str]:
    return subprocess.run(["make", "PYTHON=sh python", target], cwd=checkout, capture_output=True, text=True)


def test_the_second_try_works_after_python3_venv_was_missing(checkout: Path) -> None:
    assert make(checkout).returncode != 0
    (checkout / "python3-venv").touch()
    assert make(checkout).returncode == 0


def test_a_moved_checkout_names_the_cure(checkout: Path) -> None:
    (checkout / "python3-venv").touch()
    assert make(checkout).returncode == 0
    moved = checkout.rename(checkout.with_name("moved, (really)"))
    assert "Run `make clean`" in make(moved).stderr
    assert [make(moved, target).returncode for target in ("clean", ".venv/ready", ".venv/ready")] == [0, 0, 0]


def test_make_run_names_a_member_that_has_not_started(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def ask(member: Member, path: str) -> bool:
        return member.name != "infra1" or "infra1 is not healthy at https://127.0.0.1:2379" in capsys.readouterr().err

    shutil.copy(ROOT / "Procfile", tmp_path)
    monkeypatch.chdir(tmp_path)
    subprocess.run([ROOT / ".venv/bin/etcdpyctl", "pki", "init"], check=True)
    monkeypatch.setattr(announce, "START_SECONDS", 0)
    monkeypatch.setattr(Member, "ask", ask)
    announce.main()
    assert "The cluster is healthy" in capsys.readouterr().err


def test_make_registry_asks_no_proxy_for_its_own_pages() -> None:
    with Cluster(1) as cluster, reserved_ports(1) as (port,):
        program = f"from examples.registry.web import fetch; print(fetch('{cluster.members[0].endpoint}/version'))"
        variables = {**clean_environment(), "http_proxy": f"http://127.0.0.1:{port}", "no_proxy": ""}
        assert b"etcdserver" in subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, env=variables)
