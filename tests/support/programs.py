"""Finds the outside programs that tests run. `make programs` puts them below build/."""

import os
import shutil
from pathlib import Path

import pytest

BUILD = Path(__file__).parents[2] / "build"


def program(name, etcd_version=None):
    """The path of a program, or of that version of one of etcd's programs. Skips the test if there is none."""
    if etcd_version:
        found = shutil.which(name, path=BUILD / f"etcd-{etcd_version}")
    else:
        found = shutil.which(name, path=f"{BUILD / 'conda' / 'bin'}{os.pathsep}{os.environ.get('PATH', '')}")
    if found is None:
        pytest.skip(f"{name} {etcd_version or ''} is not installed: run `make programs`")
    return found
