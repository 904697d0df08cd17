"""The list of etcd's flags that our tests use is complete, and etcd accepts its values."""

import re
import subprocess

import pytest

from tests.support.etcd_flags import EXAMPLES
from tests.support.programs import program


@pytest.mark.parametrize("version", [None, "3.5.36", "3.6.5", "3.7.5"])
def test_every_flag_of_the_help_is_listed_with_a_valid_value(version):
    etcd = program("etcd", version)
    usage = subprocess.run([etcd, "--help"], capture_output=True, text=True)
    names = set(re.findall(r"^  --([a-z0-9-]+)", usage.stdout + usage.stderr, re.MULTILINE))
    assert len(names) > 50
    assert names <= set(EXAMPLES)
    names -= {"discovery", "discovery-proxy"} if version == "3.7.5" else set()  # only in its help
    arguments = [word for name in names for word in (f"--{name}", EXAMPLES[name]) if word]
    assert subprocess.run([etcd, *arguments, "--version"], capture_output=True).returncode == 0
