"""Finds the cgroups that limit this process, and reads their files.

/proc/self/cgroup has the cgroup's path, and /proc/self/mountinfo says which part of the hierarchy is mounted where. In
a container, the path may be `/docker/1f2e/app`, while `/docker/1f2e` is mounted at /sys/fs/cgroup/memory. Then the
limits are in /sys/fs/cgroup/memory/app and /sys/fs/cgroup/memory.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath


def cgroup_and_ancestors(root: Path, resource: str) -> Iterator[Path]:
    """The folders that may have a limit for a resource, such as `memory` or `cpu`."""
    paths = {
        controller: PurePosixPath(path)
        for controllers, path in re.findall(r"^\d+:([^:\n]*):(.*)$", _text(root / "proc/self/cgroup"), re.MULTILINE)
        for controller in controllers.split(",")
    }
    for controller, top, mount_point in _mounts(root, resource):
        path = paths.get(controller)
        if path is not None and path.is_relative_to(top) and ".." not in path.relative_to(top).parts:
            below = path.relative_to(top)
            yield from (root / mount_point.lstrip("/") / part for part in (below, *below.parents))


def _mounts(root: Path, resource: str) -> Iterator[tuple[str, str, str]]:
    """Of each hierarchy with such limits: its name in /proc/self/cgroup, the mounted cgroup, and the mount point."""
    line = r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)$"
    for top, mount_point, kind, options in re.findall(line, _text(root / "proc/self/mountinfo"), re.MULTILINE):
        if kind == "cgroup2" or resource in options.split(","):
            yield "" if kind == "cgroup2" else resource, _unescaped(top), _unescaped(mount_point)


def _unescaped(path: str) -> str:
    r"""mountinfo writes a space as `\040`, and a backslash, which systemd's names have, as `\134`."""
    return re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), path)


def numbers_in(file: Path, pattern: str) -> list[int]:
    """The numbers that a pattern finds. A file that is missing or unreadable has none."""
    return [int(number) for number in re.findall(pattern, _text(file), re.MULTILINE)]


def _text(file: Path) -> str:
    try:
        return os.fsdecode(file.read_bytes())
    except OSError:
        return ""
