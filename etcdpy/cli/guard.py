"""The program of a second process, which ends a command and its descendants if `etcdpyctl` is killed, even by SIGKILL.

It waits for the end of a pipe that only `etcdpyctl` holds open. The kernel's own way, PR_SET_PDEATHSIG, doesn't reach
descendants."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import time
from collections.abc import Iterator
from typing import Final

from etcdpy.cli.system import children, group_members, is_busy

STOP_SECONDS: Final = 1.0
"""A process that waits for a hanging disk never stops."""
POLL_SECONDS: Final = 0.001


def signal_command(pid: int, number: int) -> list[int]:
    """Signal a command and its descendants, and return the descendants. Without a terminal, the command leads a process
    group, which also identifies the orphans: descendants whose parent has exited."""
    members = group_members(pid)
    descendants: list[int] = []
    for member, parent in members.items():
        if member != pid and parent not in members:
            descendants += [member, *signal_tree(member, number)]
    # The command is last: when it exits, the kernel sends SIGHUP to its group if a member is stopped.
    return descendants + signal_tree(pid, number)


def kill_group(pid: int) -> None:
    """Kill the command's process group atomically, so that no member escapes by forking."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, signal.SIGKILL)


def signal_tree(pid: int, number: int) -> list[int]:
    """Sends a signal to a process and its descendants. They are stopped meanwhile, so that they start no new ones.
    Returns the descendants."""
    descendants: list[int] = []
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(pid, signal.SIGSTOP)
        for child in _children_until_stopped(pid):
            descendants += [child, *signal_tree(child, number)]
        os.kill(pid, number)
        os.kill(pid, signal.SIGCONT)
    return descendants


def _children_until_stopped(pid: int) -> Iterator[int]:
    """Yield each child once. SIGSTOP is asynchronous, so a fork that is under way can still add one."""
    known = children(pid)
    yield from known
    deadline = time.monotonic() + STOP_SECONDS
    while is_busy(pid) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    yield from (child for child in children(pid) if child not in known)


def main() -> None:
    if watched := sys.stdin.read():
        signal_command(int(watched), signal.SIGKILL)
        kill_group(int(watched))
