"""Decides how many C compilers run at once.

A container sees all cores and all memory of its host, but may use only a part. One compiler for each visible core would
get the build killed. So a container with 1 GiB runs two compilers, also on a host with 64 cores.
"""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from etcdpy.server.process.cgroups import cgroup_and_ancestors, numbers_in
from etcdpy.server.process.memory_limit import memory_limit

JOB_BYTES: Final = 500_000_000
"""More than a compiler needs for a part, so that pip and other small processes fit beside it."""


def jobs(root: Path = Path("/")) -> int:
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return max(1, min([cores, *_cpu_quotas(root), *(size // JOB_BYTES for size in _memory_sizes(root))]))


def _cpu_quotas(root: Path) -> Iterator[int]:
    """The limits of `docker --cpus` and its like, in whole cores. Without one, v2 has "max", and v1 has -1."""
    for cgroup in cgroup_and_ancestors(root, "cpu"):
        files = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")  # v2 has the first, v1 the others
        match [number for name in files for number in numbers_in(cgroup / name, r"-?\d+")]:
            case [quota, period] if quota > 0:
                yield math.ceil(quota / period)


def _memory_sizes(root: Path) -> Iterator[int]:
    if limit := memory_limit(root):
        yield limit.size
    for kibibytes in numbers_in(root / "proc/meminfo", r"^MemAvailable: +(\d+) kB$"):
        yield kibibytes << 10
