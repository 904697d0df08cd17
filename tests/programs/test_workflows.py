"""The workflows for GitHub can't run in the tests. So they hold no logic, and are checked as text."""

import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.programs import program

ROOT = Path(__file__).parents[2]
each_workflow = pytest.mark.parametrize("file", sorted(ROOT.glob(".github/workflows/*")), ids=lambda file: file.name)


@each_workflow
def test_a_workflow_passes_actionlint(file):
    ended = subprocess.run([program("actionlint"), file], capture_output=True, text=True)
    assert ended.returncode == 0, ended.stdout + ended.stderr


@each_workflow
def test_a_workflow_only_calls_make_targets_and_may_not_publish(file):
    workflow = yaml.safe_load(file.read_text())
    targets = (ROOT / "Makefile").read_text().partition(".PHONY:")[2].splitlines()[0].split()
    commands = {step["run"] for job in workflow["jobs"].values() for step in job["steps"] if "run" in step}
    assert commands
    assert commands <= {f"make {target}" for target in targets}
    assert workflow["permissions"] == {"contents": "read"}
    assert "secrets." not in file.read_text()
