"""A pytest plugin, `-p tests.compiled`: the tests of this process run with the compiled modules.

It skips tests marked `plain`. They replace functions or classes of compiled modules, and compiled code doesn't notice
such a replacement.
"""

from __future__ import annotations

import pytest

from etcdpy.base import compiled

if not compiled.prefer():
    raise pytest.UsageError("there are no compiled modules of these sources; make compiled says why")


def pytest_configure(config: pytest.Config) -> None:
    config.option.markexpr = "not plain"
