"""Runs work in a forked child process, which sees the memory of this process at the time of the fork.

The kernel copies a page only when one of the two processes writes to it. So even for a snapshot of a large state, the
event loop only waits for the fork. (Redis uses the same method for its RDB files.) The child first closes all file
descriptors of its parent: ports, connections, and the lock of the data directory. It ends together with its parent.

The child uses little processor time and disk time, so that it doesn't slow down requests, also those of other members
on this machine. See `with_pauses`.

`run_in_child` needs Linux (`system.FORKS_SAFELY`).
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import errno
import gc
import os
import signal
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator
from pathlib import Path
from typing import Any

from cluster.process.system import wait_for_exit

_PR_SET_PDEATHSIG = 1
_FIRST_DESCRIPTOR, _MOST_DESCRIPTORS = 3, 1 << 20
_NICENESS = 19
"""The child uses only processor time that no other process needs."""

_ATTEMPTS = 10
_OOM_SCORE = 1000
"""If there is too little memory, the kernel ends the child before all other processes."""

_PAUSE_FACTOR = 19.0
"""The child pauses this many times as long as it has worked."""


class ChildFailed(Exception):
    """The child did not finish its work. `status` is the errno of an `OSError`, 1 for any other exception, or the
    negative number of a signal. `pid` is the process id of the child, or 0 if there was none."""

    def __init__(self, status: int, pid: int = 0) -> None:
        super().__init__(f"forked child: {os.strerror(status) if status > 1 else f'ended with status {status}'}")
        self.status = status
        self.pid = pid


def run_in_child(
    work: Callable[[], None], keeps_open: int = _FIRST_DESCRIPTOR - 1, niceness: int = _NICENESS
) -> Coroutine[Any, Any, None]:
    """Forks a child immediately, and calls `work` there with the present memory. `keeps_open` is a file descriptor that
    `work` needs. With the default `niceness`, the child hardly runs on a busy machine.

    Awaiting the result waits until the child has ended, and raises `ChildFailed` unless `work` has returned. Cancelling
    it kills the child first. `work` may open files, but must not use the event loop, locks or loggers.
    """
    parent = os.getpid()
    pid = os.fork()
    if pid == 0:
        _run_child(work, parent, keeps_open, niceness)
    return _wait_for(pid)


def with_pauses(pieces: Iterable[bytes], pause_factor: float = _PAUSE_FACTOR) -> Iterator[bytes]:
    """Yields the same pieces, with a pause after each. So the child normally uses a twentieth of a processor.

    Low priority alone is not enough: a process that wakes up must still wait until the running one has used its time
    slice, which takes milliseconds. Each step of a write would wait like this. In a test, three members on two slow
    cores created snapshots of 500,000 keys during 5,000 writes per second. The median response time was 26 ms without
    pauses, and 6 ms with them.
    """
    worked = time.process_time()
    for piece in pieces:
        yield piece
        now = time.process_time()
        time.sleep(pause_factor * (now - worked))
        worked = now


async def _wait_for(pid: int) -> None:
    # The thread only waits. The child's process id stays valid until `_reap`, so it is safe to kill it.
    ended = asyncio.get_running_loop().run_in_executor(None, wait_for_exit, pid)
    try:
        await asyncio.shield(ended)
    except asyncio.CancelledError:
        os.kill(pid, signal.SIGKILL)
        await _wait_until_ended(ended)
        _reap(pid)
        raise
    status = _reap(pid)
    if status != 0:
        raise ChildFailed(status, pid)


def _reap(pid: int) -> int:
    """Returns the status of an ended child, and frees its process id."""
    _, status = os.waitpid(pid, 0)
    return os.waitstatus_to_exitcode(status)


async def _wait_until_ended(ended: asyncio.Future[Any]) -> None:
    """Waits for the end of the child, also if this is cancelled."""
    while not ended.done():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([ended])


def _run_child(work: Callable[[], None], parent: int, keeps_open: int, niceness: int) -> None:
    status = 1
    try:
        gc.disable()  # a garbage collection would write to all pages, and so copy them
        os.closerange(_FIRST_DESCRIPTOR, keeps_open)
        os.closerange(keeps_open + 1, _descriptor_slots())
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
        if os.getppid() == parent:
            take_lowest_priority(niceness)
            work()
            status = 0
    except OSError as error:
        status = error.errno or 1
    finally:
        os._exit(status)


def _descriptor_slots() -> int:
    """A number above all open descriptors. Some builds of Python close a range with one system call for each number,
    which takes a second for a million."""
    try:
        return int(Path("/proc/self/status").read_bytes().partition(b"\nFDSize:")[2].split()[0])
    except (OSError, IndexError):
        return _MOST_DESCRIPTORS


def take_lowest_priority(niceness: int = _NICENESS) -> None:
    """Gives this process a low priority, by default the lowest. It also starts a new session."""
    with contextlib.suppress(OSError), open("/proc/self/oom_score_adj", "w") as score:
        score.write(str(_OOM_SCORE))
    os.nice(niceness)
    # The nice value counts only within a session (sched(7), autogroups). So the child gets its own session, and then
    # this session gets a low priority.
    os.setsid()
    for _ in range(_ATTEMPTS):
        if _lower_session_priority(niceness) != errno.EAGAIN:
            break
        time.sleep(0.1)  # for users other than root, the kernel accepts one change per 100 ms


def _lower_session_priority(niceness: int) -> int:
    """Returns 0 or the errno. Some kernels don't support this."""
    try:
        Path("/proc/self/autogroup").write_text(str(niceness))
    except OSError as error:
        return error.errno or 0
    return 0
