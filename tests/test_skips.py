"""A run prints one line for each reason of skipped tests."""

import os
import subprocess
import sys

from tests.support.documentation import ROOT

TESTS = """
import pytest

@pytest.mark.skip(reason="no Docker")
def test_marked(): pass

@pytest.mark.parametrize("number", range(2))
def test_called(number): pytest.skip("no Docker")

def test_other(): pytest.skip("needs root")

@pytest.mark.xfail
def test_expected(): assert False
"""


def test_tests_with_the_same_reason_share_a_line(tmp_path):
    (tmp_path / "test_some.py").write_text(TESTS)
    (tmp_path / "test_module.py").write_text("import pytest\npytest.skip('no Docker', allow_module_level=True)")
    command = [sys.executable, "-m", "pytest", "-q", "--color=no", "-p", "tests.support.skips"]
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True).stdout
    summary = output.partition("skipped, by reason")[2].splitlines()[1:-1]
    assert summary == ["    1  needs root", "    4  no Docker"]
