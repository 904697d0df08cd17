"""Our `etcdctl` in the test's own process, because a start takes much longer than a command."""

from __future__ import annotations

import io
import os
import shlex
import tempfile
from collections.abc import Mapping
from typing import NamedTuple
from unittest.mock import patch

from etcdpy.cli.etcdctl.program import main


class Outcome(NamedTuple):
    code: int
    output: str
    errors: str = ""


def etcdctl(line: str, *, input: bytes = b"", environment: Mapping[str, str] = os.environ) -> Outcome:
    output, errors = (io.TextIOWrapper(io.BytesIO(), errors="surrogateescape") for _ in range(2))
    with tempfile.TemporaryFile() as file:
        os.pwrite(file.fileno(), input, 0)
        with io.TextIOWrapper(file) as stdin, patch.multiple("sys", stdin=stdin, stdout=output, stderr=errors):
            code = main(shlex.split(line), environment)
    output.seek(0)
    errors.seek(0)
    return Outcome(code, output.read(), errors.read())
