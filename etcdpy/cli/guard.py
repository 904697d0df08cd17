"""The program of a second process, which ends a command and its descendants if `etcdpyctl` is killed, even by SIGKILL.

It waits for the end of a pipe that only `etcdpyctl` holds open. The kernel's own way, PR_SET_PDEATHSIG, doesn't reach
descendants."""

from __future__ import annotations

import contextlib
import os
import signal
import sys


def signal_tree(pid: int, number: int) -> list[int]:
    """Sends a signal to a process and its descendants. They are stopped meanwhile, so that they start no new ones.
    Returns the descendants."""
    descendants: list[int] = []
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(pid, signal.SIGSTOP)
        for child in _children(pid):
            descendants += [child, *signal_tree(child, number)]
        os.kill(pid, number)
        os.kill(pid, signal.SIGCONT)
    return descendants


def _children(pid: int) -> list[int]:
    """Each thread has children of its own. Empty on systems without /proc."""
    found: list[int] = []
    with contextlib.suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{thread}/children") as file:
                found += map(int, file.read().split())
    return found


if __name__ == "__main__" and (watched := sys.stdin.read()):
    signal_tree(int(watched), signal.SIGKILL)
