"""Finds how much memory this process may use: the lowest limit of its cgroups and the machine."""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

from etcdpy.server.process.cgroups import cgroup_and_ancestors, numbers_in

_LIMITS: Final = {
    "memory.max": r"^(\d+)$",  # v2. Without a limit, it contains "max".
    "memory.high": r"^(\d+)$",  # above it, the kernel stalls the process
    "memory.limit_in_bytes": r"^(\d+)$",  # v1. Without a limit, the number is huge.
    "memory.stat": r"^hierarchical_memory_limit (\d+)$",  # also of ancestors that a container can't see
}
"""The files of a cgroup, and where they have a limit."""


class MemoryLimit(NamedTuple):
    size: int
    """In bytes."""
    source: Path
    """The file that has it."""


def memory_limit(root: Path = Path("/")) -> MemoryLimit | None:
    """None without /proc. Files that are missing or unreadable set no limit."""
    meminfo = root / "proc/meminfo"
    limits = [MemoryLimit(kibibytes << 10, meminfo) for kibibytes in numbers_in(meminfo, r"^MemTotal: +(\d+) kB$")]
    for cgroup in cgroup_and_ancestors(root, "memory"):
        for name, pattern in _LIMITS.items():
            limits += [MemoryLimit(size, cgroup / name) for size in numbers_in(cgroup / name, pattern)]
    return min(limits, key=lambda limit: (limit.size, limit.source.name == "memory.stat"), default=None)
