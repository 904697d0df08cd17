"""Finds how much memory this process may use: the lowest limit of its cgroup, the cgroup's ancestors, and the machine.

/proc/self/cgroup has the cgroup's path, and /proc/self/mountinfo says which part of the hierarchy is mounted where. In
a container, the path may be `/docker/1f2e/app`, while `/docker/1f2e` is mounted at /sys/fs/cgroup/memory. Then the
limits are in /sys/fs/cgroup/memory/app and /sys/fs/cgroup/memory.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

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
    limits = [MemoryLimit(kibibytes << 10, meminfo) for kibibytes in _numbers(meminfo, r"^MemTotal: +(\d+) kB$")]
    for cgroup in _cgroup_and_ancestors(root):
        for name, pattern in _LIMITS.items():
            limits += [MemoryLimit(size, cgroup / name) for size in _numbers(cgroup / name, pattern)]
    return min(limits, key=lambda limit: (limit.size, limit.source.name == "memory.stat"), default=None)


def _cgroup_and_ancestors(root: Path) -> Iterator[Path]:
    paths = {
        controller: PurePosixPath(path)
        for controllers, path in re.findall(r"^\d+:([^:\n]*):(.*)$", _text(root / "proc/self/cgroup"), re.MULTILINE)
        for controller in controllers.split(",")
    }
    for controller, top, mount_point in _mounts(root):
        path = paths.get(controller)
        if path is not None and path.is_relative_to(top) and ".." not in path.relative_to(top).parts:
            below = path.relative_to(top)
            yield from (root / mount_point.lstrip("/") / part for part in (below, *below.parents))


def _mounts(root: Path) -> Iterator[tuple[str, str, str]]:
    """Of each hierarchy with memory limits: its name in /proc/self/cgroup, the mounted cgroup, and the mount point."""
    line = r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)$"
    for top, mount_point, kind, options in re.findall(line, _text(root / "proc/self/mountinfo"), re.MULTILINE):
        if kind == "cgroup2" or "memory" in options.split(","):
            yield "" if kind == "cgroup2" else "memory", _unescaped(top), _unescaped(mount_point)


def _unescaped(path: str) -> str:
    r"""mountinfo writes a space as `\040`, and a backslash, which systemd's names have, as `\134`."""
    return re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), path)


def _numbers(file: Path, pattern: str) -> list[int]:
    return [int(number) for number in re.findall(pattern, _text(file), re.MULTILINE)]


def _text(file: Path) -> str:
    try:
        return os.fsdecode(file.read_bytes())
    except OSError:
        return ""
