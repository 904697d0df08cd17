"""Describes the machine, for the report."""

from __future__ import annotations

import contextlib
import os
import platform
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from importlib import metadata
from pathlib import Path
from typing import NamedTuple

from bench.errors import BenchError

_SYNCS = 300
_BLOCK = b"\0" * 4096


class Machine(NamedTuple):
    """`fdatasync_p50_ms` is the median time to sync 4 KiB that were appended to a file in the data directory."""

    cores: int
    cpu: str
    memory_gib: float
    kernel: str
    fdatasync_p50_ms: float
    python: str
    uvloop: str


def describe(directory: Path) -> Machine:
    """Describe the machine and the disk with `directory`."""
    return Machine(
        cores=os.cpu_count() or 1,
        cpu=_cpu(),
        memory_gib=round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30, 1),
        kernel=f"{platform.system()} {platform.release()}",
        fdatasync_p50_ms=round(_fdatasync_p50_ms(directory), 3),
        python=f"{platform.python_implementation()} {platform.python_version()}",
        uvloop=metadata.version("uvloop"),
    )


def _cpu() -> str:
    found = re.search(r"model name\s*:\s*(.+)", Path("/proc/cpuinfo").read_text())
    return found.group(1) if found else platform.machine()


def _fdatasync_p50_ms(directory: Path) -> float:
    with one_sync(directory) as sync:
        return statistics.median(sync() for _ in range(_SYNCS)) * 1e3


def fdatasync(handle: int) -> None:
    if sys.platform != "linux":
        raise BenchError("the benchmarks need Linux")
    os.fdatasync(handle)


@contextlib.contextmanager
def one_sync(directory: Path) -> Iterator[Callable[[], float]]:
    """Yield a function that appends 4 KiB to a file there, and returns the seconds of the `fdatasync`."""
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:

        def sync() -> float:
            file.write(_BLOCK)
            started = time.perf_counter()
            fdatasync(file.fileno())
            return time.perf_counter() - started

        yield sync
