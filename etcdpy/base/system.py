"""What differs between Linux, macOS and Windows, as far as several packages need it. `cli/`, `process/` and `registry/`
have a `system.py` for their own differences.

The clients import this module, so it works on Windows, and doesn't import `cluster`. It is not compiled, because mypyc
turns the branches of other systems into errors.
"""

from __future__ import annotations

import errno
import os
import socket
import sys
import time
from typing import Final

try:
    import fcntl
except ImportError:
    IS_UNIX = False
else:
    IS_UNIX = sys.platform != "win32"

NEEDS_UNIX: Final = "needs Linux, macOS or WSL. On Windows itself, only the clients work."
"""The end of a sentence that begins with the name of a command."""

CLOCK_WITH_SUSPEND: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
"""A clock that also counts while the machine is suspended. Linux has the first, macOS the second, Windows neither."""

_FULL_FSYNC: Final[int | None] = getattr(fcntl, "F_FULLFSYNC", None) if IS_UNIX else None


def sync(handle: int) -> None:
    """Makes a file or directory durable, as `cluster.process.system.sync` does: with F_FULLFSYNC on macOS, unless the
    volume has only `fsync`."""
    if _FULL_FSYNC is not None:
        try:
            fcntl.fcntl(handle, _FULL_FSYNC)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY):
                raise
    os.fsync(handle)


def keep_alive_options(idle: int, interval: int, count: int | None = None) -> list[tuple[int, int]]:
    """The TCP options that this system has for keep-alive, with their values: after `idle` seconds, the kernel sends a
    probe every `interval` seconds, and ends the connection after `count` of them."""
    first = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"  # macOS has the second name
    values = {first: idle, "TCP_KEEPINTVL": interval, "TCP_KEEPCNT": count}
    return [(getattr(socket, name), value) for name, value in values.items() if value and hasattr(socket, name)]


def lower_thread_priority(niceness: int) -> None:
    """Only on Linux. On macOS, all threads share one nice value, so the event loop would be slowed down, too."""
    if sys.platform == "linux":
        os.nice(niceness)


def schedule_when_idle() -> None:
    """Gives this process only CPU time that no other one needs. On macOS, its nice value must do."""
    if sys.platform == "linux" and hasattr(os, "sched_setscheduler"):
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
