"""Makes a busy event loop give the interpreter lock to other threads.

A thread demands the lock only after it has waited for Python's switch interval, and that wait begins again each time
the lock is released. An event loop that works in slices releases it for every system call, but takes it back before
the thread has woken up. So the interval must be shorter than a slice. Otherwise, the thread that reports an fsync
can wait for as long as the loop is busy, and so do all writes and the leader's heartbeats.
"""

from __future__ import annotations

import sys
from typing import Final

SWITCH_SECONDS: Final = 0.0001


def share_interpreter() -> None:
    sys.setswitchinterval(SWITCH_SECONDS)
