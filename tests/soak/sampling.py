"""Measures a process and its folder."""

from __future__ import annotations

import os
import re
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil

from cluster.storage.free_space import RESERVE
from etcdpy.recovery.archive.segments import FINISHED, OPEN
from tests.soak.verdict import DESCRIPTORS, FILES, LOG_BYTES, MEMORY, OTHER_BYTES, THREADS, Figure

LOG_SUFFIXES: Final = (".wal", RESERVE, FINISHED, OPEN)


def sample(pid: int, folder: Path) -> dict[Figure, float]:
    """Empty if the process has ended."""
    try:
        process = psutil.Process(pid)
        with process.oneshot():
            memory = process.memory_info()
            figures = {
                MEMORY: memory.rss - memory.shared,
                DESCRIPTORS: process.num_fds(),
                THREADS: process.num_threads(),
            }
    except psutil.NoSuchProcess:
        return {}
    return figures | _files(folder)


def peak_memory(pid: int) -> int:
    """The kernel's own mark, which misses no peak between two samples. 0 if the process has ended."""
    try:
        found = re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return int(found[1]) << 10 if found else 0


def _files(folder: Path) -> dict[Figure, float]:
    """A directory counts as a file."""
    found = Counter({FILES: 0, LOG_BYTES: 0, OTHER_BYTES: 0})
    for parent, directories, files in os.walk(folder):
        found[FILES] += len(directories) + len(files)
        for name in files:
            with suppress(FileNotFoundError):
                found[LOG_BYTES if name.endswith(LOG_SUFFIXES) else OTHER_BYTES] += Path(parent, name).stat().st_size
    return dict(found)
