"""Builds the load generators that are written in Go."""

from __future__ import annotations

import functools
import shutil
import subprocess
from pathlib import Path

from .errors import BenchError


@functools.cache
def program(name: str) -> str:
    """The path of the program whose source is in the folder `name`."""
    if shutil.which("go") is None:
        raise BenchError(f"no `go` on PATH, which builds the load generator {name}")
    source = Path(__file__).resolve().with_name(name)
    built = str(source.parents[1] / "build" / name)
    command = ["go", "build", "-buildvcs=false", "-o", built, "."]
    ended = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
    if ended.returncode != 0:
        raise BenchError(f"go build in {source}: {ended.stderr.strip()}")
    return built
