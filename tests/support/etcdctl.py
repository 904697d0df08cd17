"""Our `etcdctl` and `etcdpyctl` in the test's own process, because a start takes much longer than a command."""

from __future__ import annotations

import io
import os
import shlex
import tempfile
from collections.abc import Callable, Mapping
from typing import NamedTuple
from unittest.mock import patch

from etcdpy.cli.etcdctl.program import main
from etcdpy.cli.main import run_etcdpyctl


class Outcome(NamedTuple):
    code: int
    output: str
    errors: str = ""


def etcdctl(line: str, *, input: bytes = b"", environment: Mapping[str, str] = os.environ) -> Outcome:
    return _outcome(lambda: main(shlex.split(line), environment), input, terminal=False)


def etcdpyctl(
    line: str, *, input: bytes = b"", environment: Mapping[str, str] = os.environ, terminal: bool = False
) -> Outcome:
    def run() -> int:
        with patch.dict(os.environ, dict(environment), clear=True):
            try:
                return run_etcdpyctl(shlex.split(line), os.environ)
            except SystemExit as ended:
                return ended.code

    return _outcome(run, input, terminal)


def _outcome(run: Callable[[], int], input: bytes, terminal: bool) -> Outcome:
    output, errors = (io.TextIOWrapper(io.BytesIO(), errors="surrogateescape") for _ in range(2))
    errors.isatty = lambda: terminal
    with tempfile.TemporaryFile() as file:
        os.pwrite(file.fileno(), input, 0)
        with io.TextIOWrapper(file) as stdin, patch.multiple("sys", stdin=stdin, stdout=output, stderr=errors):
            code = run()
    output.seek(0)
    errors.seek(0)
    return Outcome(code, output.read(), errors.read())
