"""The program of a second process, which ends a command and its descendants if `etcdpyctl` is killed, even by SIGKILL.

It waits for the end of a pipe that only `etcdpyctl` holds open. The kernel's own way, PR_SET_PDEATHSIG, doesn't reach
descendants."""

from __future__ import annotations

import contextlib
import os
import signal
import sys

from etcdpy.cli.system import children


def signal_tree(pid: int, number: int) -> list[int]:
    """Sends a signal to a process and its descendants. They are stopped meanwhile, so that they start no new ones.
    Returns the descendants."""
    descendants: list[int] = []
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(pid, signal.SIGSTOP)
        for child in children(pid):
            descendants += [child, *signal_tree(child, number)]
        os.kill(pid, number)
        os.kill(pid, signal.SIGCONT)
    return descendants


def main() -> None:
    if watched := sys.stdin.read():
        signal_tree(int(watched), signal.SIGKILL)
