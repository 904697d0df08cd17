"""Receives SIGTERM and SIGINT also while the event loop is blocked.

A handler of the loop would never run while, for example, a system call waits for a network file system. One
of the interpreter runs between any two instructions, and interrupts such a system call.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def on_stop_signals(handler: Callable[[signal.Signals], object]) -> Iterator[None]:
    """`handler` may interrupt any code, so it must leave most of its work to the loop."""
    process = os.getpid()

    def handle(number: int, _: object) -> None:
        if os.getpid() == process:  # systemd also signals a forked child, which must finish its snapshot
            handler(signal.Signals(number))

    before = {number: signal.signal(number, handle) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        yield
    finally:
        for number, previous in before.items():
            signal.signal(number, previous)
