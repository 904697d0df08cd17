"""What a release has offered works in every later one."""

import subprocess
import sys
from pathlib import Path

import pytest

from docs.tools import python_api
from tests.compatibility.offered import PACKAGES

HERE = Path(__file__).parent


@pytest.fixture(params=sorted(HERE.glob("*.txt")), ids=lambda file: file.stem)
def released(request):
    return set(request.param.read_text().splitlines())


@pytest.fixture(scope="module")
def offered():
    printed = subprocess.check_output([sys.executable, HERE / "offered.py"], cwd=HERE.parents[1], text=True)
    return set(printed.splitlines())


def test_no_name_flag_command_route_metric_or_make_target_is_lost(offered, released):
    assert sorted(line for line in released - offered if not line.startswith("required ")) == []


def test_the_check_covers_every_documented_package():
    assert set(PACKAGES) == {package.name for package in python_api.PACKAGES.values()}


def test_no_released_function_requires_another_argument(offered, released):
    required = [line for line in offered - released if line.startswith("required ")]
    assert sorted(line for line in required if f"name {line.split()[1]}" in released) == []


@pytest.mark.parametrize("line", ["name raft.errors.StepRefused", "name raft.RawNode.commit_told", "make chaos"])
def test_what_only_the_first_release_had_is_back(offered, line):
    assert line in offered
